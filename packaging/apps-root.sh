#!/bin/sh
# Builds the root file system that the images of `make test-apps` are cut from:
#
#   apps-root.sh <directory>
set -eu

directory=$1
[ ! -e "$directory/etc/debian_version" ] || exit 0

# Use the same mirror as this machine.
mirror=$(cat /etc/apt/sources.list /etc/apt/sources.list.d/* 2>/dev/null |
    sed -nE 's/^(URIs:|deb( \[[^]]*\])?) *(https?:[^ ]*debian)\/?( .*)?$/\3/p' | head -n 1)

# Build in memory, so that dpkg does not wait for the disk.
memory=$(mktemp -d)
mount -t tmpfs jaco-apps "$memory"
trap 'umount "$memory"; rmdir "$memory"' EXIT
root=$memory/root
debootstrap --variant=minbase bookworm "$root" "${mirror:-http://deb.debian.org/debian}"

# Installing a server must not start it.
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d"
DEBIAN_FRONTEND=noninteractive unshare --mount --pid --fork --mount-proc="$root/proc" \
    chroot "$root" apt-get install --yes --quiet --no-install-recommends \
    busybox \
    wordpress wordpress-theme-twentytwentythree apache2 libapache2-mod-php php-xml mariadb-server \
    nginx php-fpm php-pgsql \
    python3-django python3-psycopg2 python3-redis gunicorn celery redis-server postgresql \
    etcd-server etcd-client haproxy python3-flask prometheus prometheus-node-exporter \
    rabbitmq-server mosquitto mosquitto-clients postfix dnsmasq-base

rm -rf "$directory.new"
mkdir -p "$(dirname "$directory")"
cp -a "$root" "$directory.new"
mv "$directory.new" "$directory"
