#!/bin/sh
# Builds the disk, kernel and initrd of the virtual machines that tests boot: Debian 13 with Docker
# and sshd. Root logs in with <directory>/key.
#
#   machine-image.sh <directory>
set -eu

directory=$1
[ ! -e "$directory/disk.img" ] || exit 0

# Use the same mirror as this machine.
mirror=$(cat /etc/apt/sources.list /etc/apt/sources.list.d/* 2>/dev/null |
    sed -nE 's/^(URIs:|deb( \[[^]]*\])?) *(https?:[^ ]*debian)\/?( .*)?$/\3/p' | head -n 1)
packages=linux-image-cloud-amd64,linux-sysctl-defaults,initramfs-tools,zstd,kmod,udev,apparmor
packages=$packages,systemd-sysv,systemd-resolved,dbus,procps,e2fsprogs,openssh-server
packages=$packages,docker.io,docker-cli,nftables,iptables,iproute2,ca-certificates,curl

# Build in memory, so that dpkg does not wait for the disk.
memory=$(mktemp -d)
mount -t tmpfs jaco-machine "$memory"
trap 'umount "$memory"; rmdir "$memory"' EXIT
root=$memory/root
unshare --mount debootstrap --variant=minbase --include=$packages trixie "$root" \
    "${mirror:-http://deb.debian.org/debian}"

put() { install -D -m 644 /dev/stdin "$root$1"; }

rm -rf "$directory.new"
mkdir -p "$directory.new"
ssh-keygen -q -t ed25519 -N '' -C jaco-bed -f "$directory.new/key"
put /root/.ssh/authorized_keys <"$directory.new/key.pub"

# Each machine gets its own name and ID, and keeps its journal over a reboot.
rm -f "$root/etc/hostname" "$root"/var/cache/apt/archives/*.deb "$root"/var/lib/apt/lists/*_*
put /etc/machine-id </dev/null
mkdir -p "$root/var/log/journal"
echo '/dev/vda / ext4 defaults 0 1' | put /etc/fstab

# The address comes from DHCP. There is no mirror and no DNS server.
printf '[Match]\nName=en*\n[Network]\nDHCP=ipv4\nIPv6AcceptRA=no\n' | put /etc/systemd/network/50-lan.network
printf '[Resolve]\nFallbackDNS=\nLLMNR=no\nMulticastDNS=no\n' | put /etc/systemd/resolved.conf.d/bed.conf
put /etc/apt/sources.list </dev/null
ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
systemctl --quiet --root "$root" enable systemd-networkd systemd-resolved

# Under emulation, a program starts 50 to 100 times slower. Allow more time, and start fewer.
printf '[Manager]\nDefaultTimeoutStartSec=900\nDefaultDeviceTimeoutSec=900\n' |
    put /etc/systemd/system.conf.d/bed.conf
printf 'LoginGraceTime 0\nUsePAM no\nPerSourcePenalties no\n' | put /etc/ssh/sshd_config.d/bed.conf
systemctl --quiet --root "$root" mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer \
    e2scrub_all.timer e2scrub_reap.service fstrim.timer getty.target ldconfig.service \
    systemd-firstboot.service systemd-hwdb-update.service systemd-journal-catalog-update.service

cp "$root"/boot/vmlinuz-* "$directory.new/kernel"
cp "$root"/boot/initrd.img-* "$directory.new/initrd"
mkfs.ext4 -q -d "$root" "$directory.new/disk.img" 12G
mv "$directory.new" "$directory"
