#!/usr/bin/env bash
# Runs the tests of jaco-core against a fixed sample of its mutants.
#
#   mutants.sh [arguments of cargo mutants]
#
# The sample consists of the mutants whose descriptions have the lowest hashes. Line numbers do not
# count, so it changes only when a sampled function does, or when new code displaces one.
set -euo pipefail
cd "$(dirname "$0")/.."
work=$PWD/target/mutants
# About 50 of these compile.
size=60

# Version 27 adds its mutants of struct fields to every selection.
export PATH=$work/bin:$PATH
[ -x "$work/bin/cargo-mutants" ] ||
    cargo install cargo-mutants@25.3.1 --locked --debug --root "$work"

sample=$(cargo mutants --package jaco-core --list | python3 -c '
import hashlib, re, sys

mutants = {re.sub(r":\d+:\d+:", ":", line): line for line in sys.stdin.read().splitlines()}
ranked = sorted(mutants, key=lambda name: hashlib.sha256(name.encode()).digest())
print("|".join(re.escape(mutants[name]) for name in ranked[: int(sys.argv[1])]))
' "$size")

mkdir -p "$work"
cargo mutants --package jaco-core --re "^($sample)\$" --test-tool nextest --output "$work" "$@"
