#!/usr/bin/env bash
# Checks that the working tree keeps the interfaces and the data of the releases.
#
#   compat.sh <last release> <first release> [api] [programs] [upgrades]
#
# Every library must be compatible with the last release, and jaco-core also with the first. The
# releases' binaries and API descriptions, and cargo-semver-checks, are kept in target/released.
set -euo pipefail
cd "$(dirname "$0")/.."
source packaging/releases.sh

root=$PWD
last=$1
first=$2
shift 2

check_version() {
    # An upgrade skips every node that already reports the version of the release.
    if grep -qxF "version = \"$(version_of "$last")\"" Cargo.toml; then
        echo "$last has the same version: raise the version in Cargo.toml" >&2
        exit 1
    fi
}

# Writes rustdoc's JSON for the selected libraries of a workspace into a folder.
describe_api() {
    local sources=$1 output=$2
    shift 2

    rm -rf "$output" "$work/doc"
    (cd "$sources" && RUSTDOC=$root/packaging/rustdoc-json.sh \
        cargo doc --quiet --profile test --no-deps --lib --target-dir "$work" "$@")

    # Programs can use hidden items, which cargo-semver-checks would skip.
    sed -i 's/"#\[doc(hidden)\]"/"#[allow(unused)]"/g' "$work"/doc/jaco_*.json
    mv "$work/doc" "$output"
}

# Compares the selected libraries of a release with today's.
compare_api() {
    local commit=$1 baseline released current
    shift

    # The format of the JSON depends on the compiler.
    baseline=$work/$commit/api-$(rustc --version | cut -d' ' -f2)
    if [ ! -d "$baseline" ]; then
        unpack "$commit" "$work/$commit/src"
        CARGO_INCREMENTAL=0 describe_api "$work/$commit/src" "$baseline" "$@"
    fi

    for released in "$baseline"/jaco_*.json; do
        current=$work/api/${released##*/}
        echo "== The API of $(basename "$released" .json), compared with $commit"
        cargo semver-checks --release-type minor \
            --baseline-rustdoc "$released" --current-rustdoc "$current"
    done
}

check_api() {
    export PATH=$PATH:$work/bin
    # Its own profile optimizes 400 dependencies, which takes far longer than the checks.
    command -v cargo-semver-checks >/dev/null || CARGO_PROFILE_DEV_DEBUG=false \
        cargo install cargo-semver-checks@0.51.0 --locked --debug --root "$work" \
        --config 'profile.dev.package."*".opt-level=0'

    # With `--examples`, the dependencies have the same features as in `make test`.
    describe_api . "$work/api" --workspace --examples
    compare_api "$last" --workspace --examples
    compare_api "$first" --package jaco-core
}

# Empties the library of a released crate, so that its tests and binaries use today's library.
replace_library() {
    local folder=$1 prefix=$2 name=${1##*/}

    rm -f "$folder/build.rs"
    truncate --size 0 "$folder/src/lib.rs"
    touch --reference "$folder/Cargo.toml" "$folder/src/lib.rs"
    sed -i -e "s/^name = \"$name\"/name = \"$prefix-$name\"/" \
        -e "s|^\[dependencies\]|&\n$name.path = \"$root/$name\"|" "$folder/Cargo.toml"
}

# This also covers the items that one crate re-exports from another, which rustdoc leaves out.
check_programs() {
    echo "== The tests, binaries and examples of the releases, compiled against today's libraries"
    local programs=$work/programs folder

    unpack "$last" "$programs"
    cp Cargo.lock "$programs"
    sed -i "s|path = \"jaco-|path = \"$root/jaco-|" "$programs/Cargo.toml"
    for folder in "$programs"/jaco-*; do
        replace_library "$folder" last
    done

    # In one workspace, today's libraries are checked only once.
    unpack "$first" "$programs/first"
    rm "$programs/first/Cargo.toml"
    replace_library "$programs/first/jaco-core" first
    sed -i 's/^name = "embed-scheduler"/name = "first-example"/' \
        "$programs/first/examples/embed-scheduler/Cargo.toml"
    for folder in jaco-core jaco-testkit examples/embed-scheduler; do
        sed -i "s|^members = \[|&\"first/$folder\",|" "$programs/Cargo.toml"
    done

    (cd "$programs" &&
        cargo check --quiet --keep-going --profile test --workspace --all-targets --all-features &&
        cargo test --quiet --workspace --bin first-example)
}

check_upgrades() {
    local commit binaries

    for commit in "$last" "$first"; do
        echo "== The data, the command line and an upgrade of $commit"
        binaries=$(packaging/released.sh "$commit")
        JACO_RELEASED_BIN_DIR=$binaries cargo test --workspace --test integration ::released_ -- \
            --ignored --nocapture --test-threads 1
    done
}

[ $# -gt 0 ] || set -- api programs upgrades
for check in version "$@"; do
    "check_$check"
done
