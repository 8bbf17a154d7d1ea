#!/usr/bin/env bash
# Checks that the working tree keeps the interfaces and the data of a released commit.
#
#   compat.sh <commit>
#
# The commit's sources and binaries, and cargo-semver-checks if it is missing, go to target/released.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$PWD/target/released
released=$work/src

rm -rf "$released" "$work/program"
mkdir -p "$released" "$work/program"
git archive "$1" | tar -x -C "$released"

echo "== The public API of jaco-core"
export PATH=$PATH:$work/bin
command -v cargo-semver-checks >/dev/null ||
    cargo install cargo-semver-checks@0.51.0 --locked --debug --root "$work"
cargo semver-checks --package jaco-core --baseline-root "$released" --release-type minor

echo "== The release's example program, built against today's jaco-core"
git archive "$1" | tar -x -C "$work/program"
sed -i "s|^jaco-core = .*|jaco-core = { path = \"$PWD/jaco-core\" }|; /^members = \[/,/^]/c members = [\"examples/embed-scheduler\", \"patches/base2histogram\"]" \
    "$work/program/Cargo.toml"
cargo test --quiet --manifest-path "$work/program/Cargo.toml" --package embed-scheduler \
    --target-dir "$work/program-target"

echo "== The release's data directories and command line, with today's daemon"
(cd "$released" && cargo build --quiet --locked --package jaco-bin --bins --target-dir "$work/target")
JACO_RELEASED_BIN_DIR=$work/target/debug cargo test --workspace --test integration \
    bed_released -- --ignored
