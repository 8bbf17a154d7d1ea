# What `jaco up` and `jaco down` run on a host, as root, with the name of a function and its arguments.
set -eu
unset JACO_COMPAT

has() { command -v "$1" >/dev/null; }
fail() { echo "$1" >&2; exit 1; }

# One line, whatever the value.
say() { printf '%s=%s\n' "$1" "$(printf %s "$2" | tr '\n' ' ')"; }

is_halfway() {
    has dpkg-query || return 1
    case $(dpkg-query --show --showformat '${db:Status-Status}' "$1" 2>/dev/null) in
        '' | installed | not-installed | config-files) return 1 ;;
    esac
}

# What jacod.yaml says.
setting() {
    sed -n "s/^$1: *[\"']\{0,1\}\([^\"' #]*\).*/\1/p" /etc/jaco/jacod.yaml 2>/dev/null || true
}

# What is to be known before anything is changed.
facts() {
    say time "$(date +%s.%N)"
    name=$(setting hostname)
    say hostname "${name:-$(uname -n)}"
    say machine "$(uname -m)"
    say kernel "$(uname -r)"
    [ ! -d /run/systemd/system ] || say systemd yes
    ! has apt-get || say apt yes
    for tool in nft iptables ip; do has $tool || say missing $tool; done
    awk '$4 == 0 && /^(cpu|memory|pids)\t/ { print "no_cgroup=" $1 }' /proc/cgroups || true
    if has nft; then reason=$(nft list tables 2>&1 >/dev/null) || say no_nftables "$reason"; fi
    # An installation that was cut off is finished by the next one.
    if has docker && ! is_halfway docker.io; then
        engine=$(timeout 20 docker version --format '{{.Server.Version}}' 2>/dev/null) || engine=
        say engine "$engine"
        # Only newer engines have another one than iptables.
        say engine_firewall "$(docker info --format '{{.FirewallBackend.Driver}}' 2>/dev/null)"
    fi
    if has ufw && ufw status | grep -q '^Status: active'; then
        ufw show added | grep -qx 'ufw allow jaco' || say closed_firewall ufw
    elif has firewall-cmd && firewall-cmd --quiet --state 2>/dev/null; then
        firewall-cmd --quiet --query-service=jaco || say closed_firewall firewalld
    fi
    if has ss; then ss -Hlntup | while read -r line; do say listener "$line"; done; fi
    say free_kib "$(df -Pk /var/lib | awk 'NR == 2 { print $4 }')"
    if has ip; then say interfaces "$(ip -j -d address)"; fi
    say advertised "$(setting advertise_addr)"
    ! has jaco && [ ! -e /etc/jaco ] || say traces yes
    # The last step of an installation.
    if has jaco && systemctl --quiet is-enabled jaco.socket 2>/dev/null; then
        say jaco "$(jaco version)"
        say status "$(timeout 20 jaco cluster status -o json 2>/dev/null)"
    fi
}

# Nothing is written to a caller that may be gone: that would end a package manager halfway.
quietly() {
    log=$(mktemp)
    "$@" >"$log" 2>&1 && status=0 || status=$?
    # What apt says last seldom is the reason.
    [ $status = 0 ] || grep -v 'maybe run apt-get update' "$log" | tail -n 5 >&2
    rm "$log"
    return $status
}

apt() {
    export DEBIAN_FRONTEND=noninteractive
    # What was cut off.
    dpkg --configure --pending
    # New hosts often update themselves in their first minutes.
    set -- apt-get --yes -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold "$@"
    "$@" || { apt-get update && "$@"; }
}

engine() {
    # Docker starts no container without its parser where the kernel has AppArmor.
    ! grep -qs Y /sys/module/apparmor/parameters/enabled || set -- apparmor
    has dockerd && ! is_halfway docker.io ||
        quietly apt install --no-install-recommends docker.io ca-certificates "$@"
    # From Debian 13 on, the docker command is in a package of its own.
    has docker || quietly apt install --no-install-recommends docker-cli
}

# Opens JACO's ports under the name "jaco", so that a purge closes these and no rule of the operator.
open() {
    case $1 in
        ufw)
            printf '[jaco]\ntitle=JACO\ndescription=Ingress, API, raft and mesh\nports=%s\n' \
                '80,443,7000,7001/tcp|51820/udp' >/etc/ufw/applications.d/jaco
            quietly ufw allow jaco
            ;;
        firewalld)
            [ -e /etc/firewalld/services/jaco.xml ] || quietly firewall-cmd --permanent --new-service=jaco
            set -- --add-port=80/tcp --add-port=443/tcp --add-port=7000-7001/tcp --add-port=51820/udp
            quietly firewall-cmd --permanent --service=jaco "$@"
            # firewalld rejects what other zones forward to containers. JACO filters the mesh itself.
            quietly firewall-cmd --permanent --zone=trusted --add-interface=jaco-wg
            quietly firewall-cmd --permanent --add-service=jaco
            quietly firewall-cmd --reload
            ;;
    esac
}

# Takes the package from standard input: its SHA-256, and its ending.
install() {
    directory=$(mktemp -d)
    trap 'rm -rf "$directory"' EXIT
    file=$directory/jaco.$2
    cat >"$file"
    echo "$1  $file" | sha256sum --check --status || fail "the package did not arrive whole"
    if [ "$2" = deb ]; then
        quietly apt install --no-install-recommends "$file" ca-certificates
    else
        has nft && has iptables && has ip ||
            quietly apt install --no-install-recommends nftables iptables iproute2
        mkdir "$directory/jaco"
        tar -xzf "$file" -C "$directory/jaco" --strip-components 1
        quietly sh "$directory/jaco/usr/lib/jaco/install.sh"
    fi
}

# Names the address that other nodes dial.
advertise() {
    settings=/etc/jaco/jacod.yaml
    ! grep -qs '^advertise_addr:' $settings || return 0
    echo "advertise_addr: $1" >>$settings
    systemctl try-restart jaco.service
}

# Runs the command line there. It does not write to the caller itself: one that is gone would end it
# halfway.
jaco_json() {
    log=$(mktemp)
    told=$(jaco "$@" -o json 2>"$log") && status=0 || status=$?
    said=$(cat "$log")
    rm "$log"
    printf '%s\n' "$said" >&2
    printf '%s\n' "$told"
    return $status
}

# Tells what it finds, whether all is well or not.
check() { jaco_json net check || true; }

# The token comes on standard input, where nobody else reads it.
join() {
    read -r JACO_JOIN_TOKEN
    export JACO_JOIN_TOKEN
    jaco_json node join --peer "$1"
}

# Lets the user that logs in use the local socket.
admit() { [ -z "${SUDO_USER:-}" ] || usermod --append --groups jaco "$SUDO_USER"; }

purge() {
    if has dpkg-query && dpkg-query --show jaco >/dev/null 2>&1; then
        quietly apt purge jaco
    elif [ -e /usr/lib/jaco/install.sh ]; then
        quietly sh /usr/lib/jaco/install.sh --purge
    fi
    # What stays.
    [ ! -f /var/backups/jaco-state.key ] || echo /var/backups/jaco-state.key
    ! has docker || docker volume ls --quiet --filter label=jaco.cluster_id 2>/dev/null || true
}

"$@"
