#!/usr/bin/env bash
# Packs binaries as a tarball, a Debian package and, where rpmbuild is installed, an RPM.
#
#   dist.sh <directory of jaco and jacod> <output directory>
#
# Two builds of one commit produce identical bytes. For arm64 binaries on another machine, set
# CROSS_COMPILE=aarch64-linux-gnu-. The last step is sign.sh.
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
binaries=$(cd "$1" && pwd)
mkdir -p "$2"
output=$(cd "$2" && pwd)
tools=${CROSS_COMPILE:-}
if [ -n "$tools" ]; then
    arch=arm64 machine=aarch64
    jaco() { qemu-aarch64-static -L /usr/aarch64-linux-gnu -0 jaco "$binaries/jaco" "$@"; }
else
    arch=$(dpkg --print-architecture) machine=$(uname -m)
    jaco() { "$binaries/jaco" "$@"; }
fi
version=$(jaco --version | cut -d' ' -f2)
# Use the commit's date or, without a repository, that of the licence, which rarely changes.
SOURCE_DATE_EPOCH=$(git -C "$root" log -1 --format=%ct 2>/dev/null || stat -c %Y "$root/LICENSE")
export SOURCE_DATE_EPOCH
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
umask 022
# Tests prefer fast compression to small files.
level=${COMPRESSION:-9}

# Lay out the files as they are installed on a host.
tree=$work/tree
put() { install -D -m "$1" "$2" "$tree$3"; }
for program in jaco jacod; do
    put 755 "$binaries/$program" /usr/bin/$program
    "${tools}objcopy" --only-keep-debug "$binaries/$program" "$output/$program-$version-$arch.debug"
    "${tools}strip" "$tree/usr/bin/$program"
done
files=$root/packaging/files
put 644 "$files/jaco.service" /lib/systemd/system/jaco.service
put 644 "$files/jaco.socket" /lib/systemd/system/jaco.socket
put 644 "$files/jaco.tmpfiles" /usr/lib/tmpfiles.d/jaco.conf
put 644 "$files/jaco.sysctl" /usr/lib/sysctl.d/10-jaco.conf
put 644 "$files/jaco.network" /usr/lib/systemd/network/05-jaco.network
put 644 "$files/jacod.yaml" /etc/jaco/jacod.yaml
put 755 "$files/setup.sh" /usr/lib/jaco/setup.sh
put 644 "$root/LICENSE" /usr/share/doc/jaco/copyright
python3 "$root/packaging/dependencies.py" "$root" "$work"
printf '\nxterm.js, in the console\n\n' |
    cat - "$root/jaco-cli/src/commands/console/page/xterm/LICENSE" >>"$work/licenses.txt"
put 644 "$work/sbom.json" /usr/share/doc/jaco/sbom.json
put 644 "$work/licenses.txt" /usr/share/doc/jaco/licenses.txt
mkdir -p "$tree/usr/share/man/man1"
jaco man-pages "$tree/usr/share/man/man1"
gzip -9n "$tree"/usr/share/man/man1/*
complete() { mkdir -p "$tree$2"; jaco completion "$1" >"$tree$2/$3"; }
complete bash /usr/share/bash-completion/completions jaco
complete zsh /usr/share/zsh/vendor-completions _jaco
complete fish /usr/share/fish/vendor_completions.d jaco.fish

# The script copies the tree to a host without a package manager for it, and packs it again.
put 755 "$files/install.sh" /usr/lib/jaco/install.sh
put 644 /dev/null /usr/lib/jaco/files
(cd "$tree" && find lib usr -type f | LC_ALL=C sort >usr/lib/jaco/files)
name=jaco-v$version-linux-$arch
cp -r "$tree" "$work/$name"
cp "$tree/usr/lib/jaco/install.sh" "$work/$name/install.sh"
tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" \
    -C "$work" -c "$name" | gzip -"$level"n >"$output/$name.tar.gz"

# Each package takes one processor to compress, so the RPM is built meanwhile from its own copy.
cp -a "$tree" "$work/rpm-tree"
if command -v rpmbuild >/dev/null; then
    rpmbuild -bb --quiet --target "$machine" --define "_topdir $work/rpm" --define "_rpmdir $output" \
        --define "_build_name_fmt %%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm" \
        --define "_binary_payload w$level.xzdio" \
        --define "jaco_version $version" --define "jaco_tree $work/rpm-tree" "$root/packaging/jaco.spec"
    ln -f "$output/jaco-$version-1.$machine.rpm" "$output/jaco_$arch.rpm"
fi &
rpm_job=$!

# The newest version of the C library that the programs need.
libc=$("${tools}objdump" -T "$tree"/usr/bin/* | grep -o 'GLIBC_2\.[0-9]*' | sort -uV | tail -n 1)
control=$tree/DEBIAN
mkdir "$control"
cat >"$control/control" <<CONTROL
Package: jaco
Version: $version
Architecture: $arch
Maintainer: The JACO developers <jaco@localhost>
Section: admin
Priority: optional
Installed-Size: $(du -sk --apparent-size --exclude=DEBIAN "$tree" | cut -f1)
Depends: libc6 (>= ${libc#GLIBC_}), libgcc-s1, nftables, iptables, iproute2, passwd
Recommends: docker.io | docker-ce | moby-engine, ca-certificates
Suggests: git, openssh-client
Description: container orchestrator for a handful of Docker hosts
 JACO makes one cluster out of Docker hosts and runs compose files on it.
CONTROL
echo /etc/jaco/jacod.yaml >"$control/conffiles"
script() { printf '#!/bin/sh\nset -e\n%s\n' "$2" >"$control/$1"; chmod 755 "$control/$1"; }
script postinst '[ "$1" != configure ] || /usr/lib/jaco/setup.sh install'
script prerm '[ "$1" != remove ] || /usr/lib/jaco/setup.sh stop'
# At a purge, the package has no other file left.
install -m 755 "$files/setup.sh" "$control/postrm"
find "$tree" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --root-owner-group -Zxz -z"$level" --build "$tree" "$output/jaco_${version}_$arch.deb" >/dev/null
# For links to the latest release, which cannot know its version.
ln -f "$output/jaco_${version}_$arch.deb" "$output/jaco_$arch.deb"
wait "$rpm_job"

cp "$work/sbom.json" "$work/licenses.txt" "$output"
install -m 755 "$tree/usr/bin/jaco" "$output/jaco-v$version-cli-linux-$arch"
"$root/packaging/sign.sh" "$version" "$output"
