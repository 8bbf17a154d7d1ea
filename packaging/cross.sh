#!/usr/bin/env bash
# Runs cargo for another target, with its standard library, C compiler, linker and emulator.
#
#   cross.sh <target> <build|check|test> [argument of cargo]...
#
# The standard library is rustup's if it is installed, or else built from conda-forge's sources.
# Linux targets use Debian's cross compiler, macOS and Windows use zig. Tools and results go to
# target/cross.
set -euo pipefail
cd "$(dirname "$0")/.."

target=$1
cargo=(cargo "$2")
flags=(--locked --target "$target")
shift 2
export CARGO_TARGET_DIR=$PWD/target/cross
tools=$CARGO_TARGET_DIR/tools

if [ ! -d "$(rustc --print target-libdir --target "$target")" ]; then
    command -v micromamba >/dev/null ||
        { echo "cross.sh: run \`rustup target add $target\` first, or install micromamba" >&2; exit 1; }
    # conda-forge's builds of the library lag behind for some targets, but its sources do not.
    version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
    rust=$tools/rust-$version
    packages=(rust rust-src "rust-std-$(rustc --print host-tuple)")
    [ -x "$rust/bin/cargo" ] || micromamba create --quiet --yes --no-deps \
        --prefix "$rust" --channel conda-forge "${packages[@]/%/=$version}"
    PATH=$rust/bin:$PATH
    if [ ! -d "$rust/lib/rustlib/$target" ]; then
        export RUSTC_BOOTSTRAP=1
        flags+=(-Zbuild-std)
    fi
fi

case $target in
    aarch64-unknown-linux-gnu)
        packaging/install-deps.sh arm64
        export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
        export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER=qemu-aarch64-static
        export QEMU_LD_PREFIX=/usr/aarch64-linux-gnu
        ;;
    *)
        if [ ! -x "$tools/zig/bin/cargo-zigbuild" ]; then
            packaging/install-deps.sh python3-venv
            python3 -m venv "$tools/zig"
            # The linkers of zig 0.14 and 0.15 crash on the program for macOS.
            "$tools/zig/bin/pip" install --quiet cargo-zigbuild==0.24.1 ziglang==0.16.0
        fi
        PATH=$tools/zig/bin:$PATH
        cargo[0]="cargo-zigbuild"
        # These packages come without debug information.
        export CARGO_PROFILE_RELEASE_DEBUG=false AWS_LC_SYS_PREBUILT_NASM=1
        ;;
esac
exec "${cargo[@]}" "${flags[@]}" "$@"
