# shellcheck shell=bash
# Functions for the scripts that build released commits. Source this file in the repository's root.

# shellcheck disable=SC2034
work=$PWD/target/released

# Every build keeps its intermediate files with those of `make test`, and reuses its dependencies.
# JACO's own crates do not collide there, because each release has its own version.
export CARGO_BUILD_BUILD_DIR=$PWD/target

# Prints the version of a commit.
version_of() {
    git show "$1:Cargo.toml" | sed -n 's/^version = "\(.*\)"/\1/p'
}

# Unpacks a commit into a folder, with today's build profiles. The files get the time of the commit,
# so that unpacking them again causes no rebuild.
unpack() {
    local commit=$1 folder=$2

    rm -rf "$folder"
    mkdir -p "$folder"
    git archive "$commit" | tar -x -C "$folder"

    sed -i '/^\[profile\./,$d' "$folder/Cargo.toml"
    sed -n '/^\[profile\./,$p' Cargo.toml >>"$folder/Cargo.toml"
}
