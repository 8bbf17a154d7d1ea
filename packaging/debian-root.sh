#!/bin/sh
# Builds the root file system of a plain Debian host with Docker and sshd, for machines that tests boot:
#
#   debian-root.sh <directory> <release>
set -eu

directory=$1
release=$2
[ ! -e "$directory/etc/debian_version" ] || exit 0
# Use the same mirror as this machine.
mirror=$(cat /etc/apt/sources.list /etc/apt/sources.list.d/* 2>/dev/null |
    sed -nE 's/^(URIs:|deb( \[[^]]*\])?) *(https?:[^ ]*debian)\/?( .*)?$/\3/p' | head -n 1)
packages=systemd-sysv,dbus,docker.io,nftables,iptables,iproute2,ca-certificates,curl
packages=$packages,openssh-server,sudo,ufw,firewalld,libpam-systemd,rpm
# From this release on, the docker command is a separate package.
[ "$release" = bookworm ] || packages=$packages,docker-cli
# Build in memory, so that dpkg does not wait for the disk.
rm -rf "$directory.new"
memory=$(mktemp -d)
mount -t tmpfs jaco-debian "$memory"
trap 'umount "$memory"; rmdir "$memory"' EXIT
debootstrap --variant=minbase --include=$packages "$release" "$memory/root" \
    "${mirror:-http://deb.debian.org/debian}"
# Tests that need it start it themselves.
systemctl --quiet --root "$memory/root" disable firewalld
# Each machine gets its own name, and can install Docker again without a network.
rm -f "$memory/root/etc/hostname"
find "$memory/root/var/cache/apt/archives" -name '*.deb' ! -name 'docker*' -delete
cp -a "$memory/root" "$directory.new"
mv "$directory.new" "$directory"
