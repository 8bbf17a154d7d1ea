#!/usr/bin/env bash
# Writes the checksums of the files of one version. With MINISIGN_KEY, the path of a secret key, also
# signs them and writes install.sh, which downloads from JACO_RELEASE_URL by default.
#
#   sign.sh <version> <directory>
set -euo pipefail

version=$1
installer=$(realpath "$(dirname "$0")/install.sh")
key=${MINISIGN_KEY:+$(realpath "$MINISIGN_KEY")}
cd "$2"
shopt -s nullglob
files=("jaco-v$version"-* "jaco_${version}"_*.deb "jaco-$version"-1.*.rpm jaco_a??64.* sbom.* licenses.*)
sha256sum "${files[@]}" >SHA256SUMS
rm -f SHA256SUMS.minisig install.sh install.sh.minisig release.pub
if [ -n "$key" ]; then
    minisign -R -s "$key" -p release.pub
    sed -e "s|@VERSION@|$version|" -e "s|@URL@|${JACO_RELEASE_URL:-}|" \
        -e "s|@KEY@|$(tail -n 1 release.pub)|" -e "s|@SUMS@|$(sha256sum SHA256SUMS | cut -c-64)|" \
        "$installer" >install.sh
    minisign -S -s "$key" -m SHA256SUMS install.sh
fi
ls -sh "${files[@]}"
