#!/usr/bin/env bash
# Compiles one target of the workspace, and fails on any warning of rustc, clippy or rustdoc.
#
#   RUSTC_WORKSPACE_WRAPPER=$PWD/packaging/checked-rustc.sh cargo build --all-targets
#
# `cargo clippy` and `cargo doc` cannot use the results of a build. They would analyze every
# dependency a second time, and JACO's libraries a third time.
set -euo pipefail

rustc=$1
shift

# Runs rustdoc for its lints alone. It takes rustc's arguments, except those about the output.
check_docs() {
    local arguments=()
    while (($#)); do
        case $1 in
            --emit=*) ;;
            --out-dir) shift ;;
            *) arguments+=("$1") ;;
        esac
        shift
    done

    # A program has no public items, so `cargo doc` documents its private ones.
    if [[ -v CARGO_BIN_NAME ]]; then
        arguments+=(--document-private-items --allow=rustdoc::private_intra_doc_links)
    fi

    pages=$(mktemp -d)
    trap 'rm -rf "$pages"' EXIT
    rustdoc "${arguments[@]}" --deny=warnings --out-dir "$pages"
}

# Property tests and the simulation spend most of their time in the core. A profile would optimize
# the core's test programs too, which takes longer than it saves. An optimized build has no debug
# assertions, so use `assert!` in the core.
if [[ $* =~ --crate-name\ jaco_(core|manifest)\ .*--crate-type\ lib ]]; then
    set -- "$@" -C opt-level=1 -C lto=off -C overflow-checks=on
fi

clippy-driver "$rustc" "$@" --deny=warnings

# Tests and benchmarks have no crate type. Cargo's queries about the compiler have no crate name.
if [[ $* == *"--crate-type "* && -v CARGO_CRATE_NAME ]]; then
    check_docs "$@"
fi
