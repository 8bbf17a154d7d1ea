#!/bin/sh
# Installs the Debian packages that test clusters and benchmarks need.
#
#   install-deps.sh bed bench        groups
#   install-deps.sh wrk haproxy      or single packages
#
# Prints nothing and calls no apt when everything is present. Services that come with a
# package are not started: they would occupy ports that tests need.
set -eu

bed="docker.io nftables iproute2 iptables busybox-static docker-registry
    pebble knot openssl curl python3 postgresql minisign restic xfsprogs patch git xz-utils"
bench="wrk nghttp2-client jq nginx-light libnginx-mod-stream libnginx-mod-http-brotli-filter
    haproxy caddy dnsmasq-base dnsperf etcd-server"
parity="docker-compose"
browser="chromium"
machine="debootstrap systemd-container openssh-client rpm"
wires="vdeplug vde-wirefilter"
emulator="debootstrap qemu-system-x86 qemu-utils e2fsprogs openssh-client dnsmasq-base"
arm64="gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user-static"

packages=""
for argument in "$@"; do
    case $argument in
        bed) packages="$packages $bed" ;;
        bench) packages="$packages $bench" ;;
        parity) packages="$packages $parity" ;;
        browser) packages="$packages $browser" ;;
        machine) packages="$packages $machine" ;;
        wires) packages="$packages $wires" ;;
        emulator) packages="$packages $emulator" ;;
        arm64) packages="$packages $arm64" ;;
        *) packages="$packages $argument" ;;
    esac
done
[ -n "$packages" ] || { echo "usage: install-deps.sh <group|package>..." >&2; exit 2; }

# Sets $missing, and exits if every package is installed.
find_missing() {
    # shellcheck disable=SC2086
    present=$(dpkg-query -W -f '${db:Status-Status} ${Package}\n' $packages 2>/dev/null || true)
    missing=""
    for package in $packages; do
        echo "$present" | grep -qxF "installed $package" || missing="$missing $package"
    done
    [ -n "$missing" ] || exit 0
}
find_missing

[ "$(id -u)" = 0 ] || { echo "install-deps.sh: must be root to install$missing" >&2; exit 1; }

# Tests run in parallel, but apt-get fails instead of waiting for its locks. This lock also keeps
# one run from removing policy-rc.d while another relies on it.
exec 9>/run/jaco-install-deps.lock
flock 9
find_missing

log=$(mktemp)
policy=/usr/sbin/policy-rc.d
own_policy=""
cleanup() {
    status=$?
    [ -z "$own_policy" ] || rm -f "$policy"
    [ "$status" = 0 ] || cat "$log" >&2
    rm -f "$log"
}
trap cleanup EXIT
if [ ! -e "$policy" ]; then
    printf '#!/bin/sh\nexit 101\n' > "$policy"
    chmod 755 "$policy"
    own_policy=yes
fi

export DEBIAN_FRONTEND=noninteractive
echo "installing$missing" >&2
apt-get update >"$log" 2>&1 9>&-

# Installing one package can remove another that was present in a conflicting version.
for _ in first second; do
    # shellcheck disable=SC2086
    apt-get install -y --no-install-recommends $missing >"$log" 2>&1 9>&-
    find_missing
done
echo "install-deps.sh: cannot install$missing next to the other packages" >&2
exit 1
