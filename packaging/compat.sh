#!/usr/bin/env bash
# Checks that the working tree opens the data of released commits, and upgrades their clusters.
#
#   compat.sh <last release> [<earlier release>...]
#
# The releases' binaries are kept in target/released.
set -euo pipefail
cd "$(dirname "$0")/.."
source packaging/releases.sh

# An upgrade skips every node that already reports the version of the release.
if grep -qxF "version = \"$(version_of "$1")\"" Cargo.toml; then
    echo "$1 has the same version: raise the version in Cargo.toml" >&2
    exit 1
fi

for commit in "$@"; do
    echo "== The data and an upgrade of $commit"
    binaries=$(packaging/released.sh "$commit")
    JACO_RELEASED_BIN_DIR=$binaries cargo test --workspace --test integration ::released_ -- \
        --ignored --nocapture --test-threads 1
done
