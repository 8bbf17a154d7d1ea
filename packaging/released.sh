#!/usr/bin/env bash
# Unpacks a released commit into target/released/<commit>/src, builds its jaco and jacod as tests
# do, and prints their folder. A second run reuses them.
#
#   released.sh <commit>
#
# JACO_RELEASED_BIN_DIR names a folder with the jaco and jacod of a release, which is then not built.
set -euo pipefail
cd "$(dirname "$0")/.."
source packaging/releases.sh

sources=$work/$1/src
binaries=$work/$1/bin
unpack "$1" "$sources"

given=${JACO_RELEASED_BIN_DIR:-}
if [ -n "$given" ] && [ "$("$given/jaco" --version)" = "jaco $(version_of "$1")" ]; then
    binaries=$given
fi

if [ ! -x "$binaries/jacod" ]; then
    # With today's versions, and the features that `--examples` adds, cargo reuses most dependencies.
    cp Cargo.lock "$sources"
    # An alpha of openraft allows later versions of its parts, but does not compile with them.
    raft=$(sed -n 's/^openraft = { version = "=\([^"]*\)".*/\1/p' "$sources/Cargo.toml")
    for part in ${raft:+rt-tokio rt macros}; do
        (cd "$sources" && cargo update --quiet "openraft-$part" --precise "$raft")
    done

    (cd "$sources" && CARGO_INCREMENTAL=0 \
        cargo build --profile test --workspace --bin jaco --bin jacod --examples)
    install -D -t "$binaries" "$sources"/target/debug/{jaco,jacod}
fi
echo "$binaries"
