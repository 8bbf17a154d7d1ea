#!/bin/sh
# Unpacks a Docker Engine of a newer Debian without installing it.
#
#   engine.sh 28          the newest 28 in stable or unstable; 28.5 and 28.5.2 do as well
#
# Prints the folder with its programs, target/engines/<version>. To use it, put that folder
# first in PATH. The packages come from the mirror that this machine's apt uses.
set -eu

wanted=${1:?usage: engine.sh <version>}
engines=$(cd "$(dirname "$0")/.." && pwd)/target/engines

for folder in "$engines/$wanted" "$engines/$wanted".*; do
    if [ -x "$folder/dockerd" ]; then
        echo "$folder"
        exit 0
    fi
done

mkdir -p "$engines"
work=$(mktemp -d "$engines/new.XXXXXX")
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/lists/partial" "$work/archives/partial"
cd "$work"

# Runs an apt program with separate sources and caches.
with_sources() {
    "$@" -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=/dev/null \
        -o Dir::State::Lists="$work/lists" -o Dir::Cache="$work" -o Acquire::Languages=none \
        -o APT::Sandbox::User=root
}
fail() {
    cat "$work/log" >&2
    echo "engine.sh: $*" >&2
    exit 1
}

keys=/usr/share/keyrings/debian-archive-keyring.gpg
mirror=$(apt-get indextargets --format '$(SITE)' 'Created-By: Packages' | grep '/debian/*$' | head -n 1)
seen=""
for suite in stable unstable; do
    echo "deb [signed-by=$keys] $mirror $suite main" >sources.list
    with_sources apt-get update >log 2>&1 || fail "cannot read the packages of $suite"
    version=$(with_sources apt-cache madison docker.io | cut -d'|' -f2 | tr -d ' ' | head -n 1)
    version=${version%%+*}
    seen="$seen $version"
    case $version. in "$wanted".*) ;; *) continue ;; esac
    with_sources apt-get download docker.io docker-cli docker-buildx containerd runc >log 2>&1 ||
        fail "cannot download Docker Engine $version"
    for package in ./*.deb; do dpkg-deb --extract "$package" root; done
    # Put the programs and their links into one folder.
    mkdir programs
    find root/usr/sbin root/usr/bin root/usr/libexec -type f -exec mv {} programs/ \;
    # This runc can need a newer C library; the installed one works too.
    programs/runc --version >log 2>&1 || rm programs/runc
    mv -T programs "$engines/$version" 2>/dev/null || [ -x "$engines/$version/dockerd" ] ||
        fail "cannot write $engines/$version"
    echo "$engines/$version"
    exit 0
done
echo "engine.sh: Debian has no Docker Engine $wanted, only$seen" >&2
exit 1
