#!/usr/bin/env bash
# Records raft logs with the code of a released commit, into jaco-core/tests/recorded.
#
#   record.sh <commit>
#
# 1. capture.rs copies each entry that the release's core tests and scenarios.rs apply.
# 2. select_logs.py keeps the logs that show something new, and adds copies with damaged payloads.
# 3. replay.rs applies these logs with the release's code, and writes the result of each entry.
set -euo pipefail
cd "$(dirname "$0")/../.."
source packaging/releases.sh

recorder=$PWD/packaging/recorder
scratch=$work/$1/recorder
core=$scratch/jaco-core
output=$PWD/jaco-core/tests/recorded/$(version_of "$1").log.xz

unpack "$1" "$scratch"
mkdir -p "$core/examples" "$scratch/captured"
cp -p "$recorder"/{replay,scenarios}.rs "$core/examples"
cp -p "$recorder/capture.rs" "$core/src/cluster/apply"

module=$core/src/cluster/apply/mod.rs
sed -i 's/^pub fn apply(/fn released_apply(/' "$module"
echo 'mod capture; pub use capture::apply;' >>"$module"
touch -r "$recorder/capture.rs" "$module"
# The feature keeps this build apart from that of the unchanged release.
printf '[features]\ncapture = []\n' >>"$core/Cargo.toml"

cd "$scratch"
export CARGO_INCREMENTAL=0
selection=(--quiet --profile test --package jaco-core --features capture)
cargo build "${selection[@]}" --test integration --examples

# The capture ends each long test with a panic, so failures are expected.
JACO_CAPTURE=$scratch/captured PROPTEST_CASES=8 PROPTEST_MAX_SHRINK_ITERS=0 \
    cargo test "${selection[@]}" --test integration -- --skip manifest >tests.log 2>&1 || true
grep -q '^test result' tests.log
JACO_CAPTURE=$scratch/captured target/debug/examples/scenarios

"$recorder/select_logs.py" captured | target/debug/examples/replay | xz -T1 >"$output"
