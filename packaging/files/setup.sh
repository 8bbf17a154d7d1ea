#!/bin/sh
# Sets up a host after a package or install.sh has installed the files, and reverts that on removal.
#
#   setup.sh install    user, directories, units; the daemon starts with the first `jaco` command
#   setup.sh stop       before the files go; containers go on
#   setup.sh purge      containers, networks, rules, settings and state; Docker volumes stay
set -eu

# Remember that the unit was enabled, so that a reinstallation enables it again.
was_enabled=/var/lib/jaco/.was-enabled

# Remove the files that `jaco self-upgrade` keeps next to the programs.
forget_upgrades() {
    for program in jaco jacod; do
        rm -f /usr/bin/$program.prev /usr/bin/$program.upgrading
    done
    rm -f /usr/bin/jacod.failed
}

has_systemd() { [ -d /run/systemd/system ]; }

install() {
    forget_upgrades
    getent group jaco >/dev/null || groupadd --system jaco
    getent passwd jaco >/dev/null || useradd --system --gid jaco --home-dir /var/lib/jaco \
        --no-create-home --shell /usr/sbin/nologin jaco
    # Docker may be installed later: its package reuses an existing group.
    getent group docker >/dev/null || groupadd --system docker
    for directory in /etc/jaco /var/lib/jaco /run/jaco; do
        mkdir -p "$directory"
        chown jaco:jaco "$directory"
        chmod 750 "$directory"
    done
    # For `jaco backup store`. An existing directory can be a network mount.
    if [ ! -e /var/backups/jaco ]; then
        mkdir -p /var/backups
        mkdir -m 700 /var/backups/jaco
        chown jaco:jaco /var/backups/jaco
    fi
    has_systemd || return 0
    systemd-tmpfiles --create jaco.conf
    # This fails in a container, whose host has the setting.
    /lib/systemd/systemd-sysctl --prefix=/fs/inotify 2>/dev/null || true
    # networkd must read 05-jaco.network before the daemon creates its interfaces.
    if systemctl is-active --quiet systemd-networkd; then networkctl reload || true; fi
    systemctl daemon-reload
    systemctl enable --quiet --now jaco.socket
    if [ -e $was_enabled ]; then
        rm $was_enabled
        systemctl enable --quiet --now --no-block jaco.service
    fi
    # After an upgrade, restart a running daemon.
    systemctl try-restart --no-block jaco.service
}

stop() {
    forget_upgrades
    has_systemd || return 0
    if systemctl is-enabled --quiet jaco.service; then touch $was_enabled; fi
    systemctl disable --quiet --now jaco.socket jaco.service || true
}

purge() {
    if command -v docker >/dev/null && docker info >/dev/null 2>&1; then
        # Another container can have the labels from its image, so the name must agree too.
        docker ps -a --filter label=jaco.cluster_id \
            --format '{{.Names}} {{.Label "jaco.replica_id"}}' |
            awk '$1 == $2 || $1 ~ /^jaco-/ {print $1}' | xargs -r docker rm -f >/dev/null
        docker network ls -q --filter label=jaco.cluster_id | xargs -r docker network rm >/dev/null
    fi
    if command -v iptables >/dev/null; then
        for table in raw filter; do
            iptables -t $table -S 2>/dev/null | grep -- '--comment jaco' | sed 's/^-A/-D/' |
                while read -r rule; do
                    # shellcheck disable=SC2086
                    iptables -t $table $rule
                done
        done
    fi
    # Close the firewall ports that `jaco cluster up` opened.
    if [ -e /etc/ufw/applications.d/jaco ]; then
        ufw delete allow jaco >/dev/null 2>&1 || true
        rm /etc/ufw/applications.d/jaco
    fi
    if [ -e /etc/firewalld/services/jaco.xml ]; then
        {
            firewall-cmd --permanent --remove-service=jaco &&
                firewall-cmd --permanent --zone=trusted --remove-interface=jaco-wg &&
                rm /etc/firewalld/services/jaco.xml* && firewall-cmd --reload
        } >/dev/null 2>&1 || true
    fi
    nft delete table inet jaco 2>/dev/null || true
    nft delete table ip jaco_ports 2>/dev/null || true
    ip link delete jaco-ports 2>/dev/null || true
    ip link delete jaco-wg 2>/dev/null || true
    # Keep the backups, and the state key that decrypts them.
    rmdir /var/backups/jaco 2>/dev/null || true
    if [ -d /var/backups/jaco ] && [ -f /etc/jaco/state.key ]; then
        (umask 077 && cat /etc/jaco/state.key >>/var/backups/jaco-state.key) ||
            echo "cannot keep the state key, which opens the backups in /var/backups/jaco" >&2
    fi
    rm -rf /etc/jaco /etc/jaco-release.pub /var/lib/jaco /run/jaco
    userdel jaco 2>/dev/null || true
    groupdel jaco 2>/dev/null || true
    has_systemd && systemctl daemon-reload || true
}

case ${1:-} in
    install | stop | purge) "$1" ;;
    # dpkg runs this file at the end of every removal, not only of a purge.
    remove | upgrade | failed-upgrade | abort-install | abort-upgrade | disappear) ;;
    *) echo "usage: setup.sh install|stop|purge" >&2; exit 2 ;;
esac
