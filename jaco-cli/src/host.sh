# Runs as root on a host for `jaco cluster up` and `down`. Takes a function name and its arguments.
# shellcheck shell=sh
set -eu
unset JACO_COMPAT

has() { command -v "$1" >/dev/null; }
has_buildx() { docker buildx version >/dev/null 2>&1; }
fail() { echo "$1" >&2; exit 1; }

# Prints `key=value` on one line, even if the value contains newlines.
emit() { printf '%s=%s\n' "$1" "$(printf %s "$2" | tr '\n' ' ')"; }

is_half_installed() {
    has dpkg-query || return 1
    case $(dpkg-query --show --showformat '${db:Status-Status}' "$1" 2>/dev/null) in
        '' | installed | not-installed | config-files) return 1 ;;
    esac
}

# Prints the value of a key in jacod.yaml.
setting() {
    sed -n "s/^$1: *[\"']\{0,1\}\([^\"' #]*\).*/\1/p" /etc/jaco/jacod.yaml 2>/dev/null || true
}

# Prints facts about the host without changing it.
facts() {
    emit time "$(date +%s.%N)"
    name=$(setting hostname)
    emit hostname "${name:-$(uname -n)}"
    emit machine "$(uname -m)"
    emit kernel "$(uname -r)"
    [ ! -d /run/systemd/system ] || emit systemd yes
    ! has apt-get || emit apt yes
    for tool in nft iptables ip; do has $tool || emit missing $tool; done
    awk '$4 == 0 && /^(cpu|memory|pids)\t/ { print "no_cgroup=" $1 }' /proc/cgroups || true
    if has nft; then reason=$(nft list tables 2>&1 >/dev/null) || emit no_nftables "$reason"; fi
    # Treat an interrupted installation as missing, so that the next one completes it.
    if has docker && ! is_half_installed docker.io; then
        engine=$(timeout 20 docker version --format '{{.Server.Version}}' 2>/dev/null) || engine=
        emit engine "$engine"
        # Only newer engines support a firewall backend other than iptables.
        emit engine_firewall "$(docker info --format '{{.FirewallBackend.Driver}}' 2>/dev/null)"
    fi
    if has ufw && ufw status | grep -q '^Status: active'; then
        ufw show added | grep -qx 'ufw allow jaco' || emit closed_firewall ufw
    elif has firewall-cmd && firewall-cmd --quiet --state 2>/dev/null; then
        firewall-cmd --quiet --query-service=jaco || emit closed_firewall firewalld
    fi
    if has ss; then ss -Hlntup | while read -r line; do emit listener "$line"; done; fi
    emit free_kib "$(df -Pk /var/lib | awk 'NR == 2 { print $4 }')"
    if has ip; then emit interfaces "$(ip -j -d address)"; fi
    emit advertised "$(setting advertise_addr)"
    ! has jaco && [ ! -e /etc/jaco ] || emit traces yes
    # Enabling the socket is the last step of an installation.
    if has jaco && systemctl --quiet is-enabled jaco.socket 2>/dev/null; then
        emit jaco "$(jaco version)"
        emit status "$(timeout 20 jaco cluster status -o json 2>/dev/null)"
    fi
}

# Buffers a command's output, because writing to a disconnected caller would kill a package manager
# halfway.
quietly() {
    log=$(mktemp)
    "$@" >"$log" 2>&1 && status=0 || status=$?
    # The last line of apt's output is rarely the cause of the failure.
    [ $status = 0 ] || grep -v 'maybe run apt-get update' "$log" | tail -n 5 >&2
    rm "$log"
    return $status
}

apt() {
    export DEBIAN_FRONTEND=noninteractive
    # Complete any interrupted installation.
    dpkg --configure --pending
    # New hosts often run automatic updates right after boot, so wait for the lock.
    set -- apt-get --yes -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold "$@"
    "$@" || { apt-get update && "$@"; }
}

engine() {
    # If the kernel has AppArmor, Docker needs the AppArmor parser to start containers.
    ! grep -qs Y /sys/module/apparmor/parameters/enabled || set -- apparmor
    has dockerd && ! is_half_installed docker.io ||
        quietly apt install --no-install-recommends docker.io ca-certificates "$@"
    # Since Debian 13, the docker command is in a separate package.
    has docker || quietly apt install --no-install-recommends docker-cli
}

# Installs what git sources and builds need, and prints what is still missing. An engine from
# Docker's own repository has its plugin there, and Debian 12 has none.
tools() {
    has git && has ssh || ! has apt-get ||
        quietly apt install --no-install-recommends git openssh-client || true
    if ! has_buildx && has apt-get; then
        plugin=docker-buildx
        ! dpkg --status docker-ce-cli >/dev/null 2>&1 || plugin=docker-buildx-plugin
        quietly apt install --no-install-recommends --no-remove $plugin || true
    fi
    has git || echo git
    has_buildx || echo buildx
}

# Opens JACO's ports under the name "jaco", so that a purge leaves the operator's rules alone.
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

# Installs the package from standard input. Takes its SHA-256 and its file extension.
install() {
    directory=$(mktemp -d)
    trap 'rm -rf "$directory"' EXIT
    file=$directory/jaco.$2
    cat >"$file"
    echo "$1  $file" | sha256sum --check --status || fail "uploaded package has a wrong checksum"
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

# Sets the address that other nodes connect to, unless one is already configured.
advertise() {
    settings=/etc/jaco/jacod.yaml
    ! grep -qs '^advertise_addr:' $settings || return 0
    echo "advertise_addr: $1" >>$settings
    systemctl try-restart jaco.service
}

# Runs `jaco` with JSON output. The output is buffered, because writing to a disconnected caller
# would kill the command halfway.
jaco_json() {
    log=$(mktemp)
    output=$(jaco "$@" -o json 2>"$log") && status=0 || status=$?
    errors=$(cat "$log")
    rm "$log"
    printf '%s\n' "$errors" >&2
    printf '%s\n' "$output"
    return $status
}

# Prints the results of the network check, even if it fails.
check() { jaco_json network check || true; }

# Reads the token from standard input to keep it out of the process list.
join() {
    read -r JACO_JOIN_TOKEN
    export JACO_JOIN_TOKEN
    jaco_json node join --peer "$1"
}

# Gives the SSH user access to the local socket.
admit() { [ -z "${SUDO_USER:-}" ] || usermod --append --groups jaco "$SUDO_USER"; }

purge() {
    if has dpkg-query && dpkg-query --show jaco >/dev/null 2>&1; then
        quietly apt purge jaco
    elif [ -e /usr/lib/jaco/install.sh ]; then
        quietly sh /usr/lib/jaco/install.sh --purge
    fi
    # List what the purge leaves behind.
    [ ! -f /var/backups/jaco-state.key ] || echo /var/backups/jaco-state.key
    ! has docker || docker volume ls --quiet --filter label=jaco.cluster_id 2>/dev/null || true
}

"$@"
