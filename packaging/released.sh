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
    # Cargo reuses a dependency only if its version and its features are the same. This member is
    # never compiled, but turns on today's features. `--examples` adds those of dev-dependencies.
    cp Cargo.lock "$sources"
    sed -i 's/^members = \[/&"today",/' "$sources/Cargo.toml"
    install -D /dev/null "$sources/today/src/lib.rs"
    cat >"$sources/today/Cargo.toml" <<END
package = { name = "today", edition = "2024" }
dependencies.jaco-bin.path = "$PWD/jaco-bin"
dependencies.jaco-testkit.path = "$PWD/jaco-testkit"
END

    (cd "$sources" && CARGO_INCREMENTAL=0 \
        cargo build --profile test --workspace --bin jaco --bin jacod --examples)
    install -D -t "$binaries" "$sources"/target/debug/{jaco,jacod}
fi
echo "$binaries"
