#!/bin/sh
# Installs JACO from this directory on a host without a package for it, and removes it.
#
#   install.sh                 installs or upgrades
#   install.sh --uninstall     removes the programs; settings and state stay
#   install.sh --purge         removes everything but Docker volumes
#   install.sh --pack          prints what is installed here as a tarball, for another host
set -eu

# This script is installed too.
library=/usr/lib/jaco
here=$(cd "$(dirname "$0")" && pwd)
here=${here%"$library"}

present() {
    while read -r file; do [ ! -e "$1/$file" ] || echo "$file"; done <"$1$library/files"
}

remove() {
    [ -x $library/setup.sh ] || { echo "install.sh: JACO is not installed" >&2; exit 1; }
    $library/setup.sh stop
    [ "$1" != purge ] || $library/setup.sh purge
    cd /
    present "" | xargs rm -f
    rmdir $library /usr/share/doc/jaco 2>/dev/null || true
    # If the files came from an RPM, remove them from its database.
    if command -v rpm >/dev/null && rpm --query --quiet jaco; then
        rpm --erase --justdb --noscripts jaco
    fi
}

if [ "${1:-}" = --pack ]; then
    present "" | tar -C / --owner=0 --group=0 --transform 's,^,jaco/,' -czf - -T -
    exit
fi
[ "$(id -u)" = 0 ] || { echo "install.sh: run this as root" >&2; exit 1; }
case ${1:-} in
    "")
        # The Go version's installer read these. Ignoring them would install in another place.
        if [ -n "${JACO_USER:-}${JACO_DATA_DIR:-}${JACO_CONFIG_DIR:-}" ] || [ "${JACO_PREFIX:-/usr}" != /usr ]; then
            echo "install.sh: a node has fixed paths and runs as the user jaco; unset JACO_PREFIX," \
                "JACO_USER, JACO_DATA_DIR and JACO_CONFIG_DIR, and use \`systemctl edit jaco\`" >&2
            exit 2
        fi
        for tool in nft iptables ip; do
            command -v $tool >/dev/null || { echo "install.sh: install $tool first" >&2; exit 1; }
        done
        settings=etc/jaco/jacod.yaml
        # Keep existing settings.
        [ -e /$settings ] || [ ! -e "$here/$settings" ] || own=$settings
        { present "$here"; echo "${own:-}"; } | while read -r file; do
            [ -n "$file" ] || continue
            mkdir -p "/${file%/*}"
            # A running program cannot be overwritten, so replace it.
            install -o root -g root -m "$(stat -c %a "$here/$file")" "$here/$file" "/$file.new"
            mv "/$file.new" "/$file"
        done
        $library/setup.sh install
        echo "JACO is installed. Next: jaco cluster init, or jaco node join"
        ;;
    --uninstall) remove stop ;;
    --purge) remove purge ;;
    *) echo "usage: install.sh [--uninstall | --purge | --pack]" >&2; exit 2 ;;
esac
