#!/usr/bin/env bash
# Scores the simulation by the share of the bugs in jaco-testkit/planted-bugs that it finds.
#
#   planted-bugs.sh <seeds for each bug> [name of a bug]...
#
# All patches are applied to a copy of the sources, which is built once. Each is guarded by
# `planted("<name>")`, so that a run has only the bug that JACO_PLANTED_BUG names.
set -euo pipefail
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-$PWD/target}
work=$target/planted-bugs
patches=$PWD/jaco-testkit/planted-bugs
seeds=$1
shift

bugs=("$@")
[ $# -gt 0 ] || mapfile -t bugs < <(basename -s .patch "$patches"/*.patch)
for bug in "${bugs[@]}"; do
    [ -f "$patches/$bug.patch" ] || { echo "no bug \"$bug\" in $patches" >&2 && exit 2; }
done

rm -rf "$work/new"
mkdir -p "$work/new" "$work/src"
git ls-files -z --cached --others --exclude-standard |
    tar --null --files-from - --ignore-failed-read --dereference -c | tar -x -C "$work/new"
cat "$patches"/*.patch | patch --quiet --force --no-backup-if-mismatch -p1 -d "$work/new"
echo 'pub use jaco_manifest::planted;' >>"$work/new/jaco-core/src/lib.rs"
cat >>"$work/new/jaco-manifest/src/lib.rs" <<'EOF'

#[doc(hidden)]
pub fn planted(name: &str) -> bool {
    static BUG: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    BUG.get_or_init(|| std::env::var("JACO_PLANTED_BUG").unwrap_or_default()) == name
}
EOF

# Unchanged files keep their times, so that cargo does not compile them again.
cd "$work/new"
find . -type f ! -exec cmp -s {} ../src/{} \; -exec cp --parents {} ../src \;
cd ../src
cargo build --quiet --target-dir "$work/target" --profile simulation \
    --package jaco-testkit --features simulation --bin jaco-sim
sim=$work/target/simulation/jaco-sim

found=0
for bug in "${bugs[@]}"; do
    # The runs under faults have no subcommand.
    for mode in "" stories; do
        JACO_PLANTED_BUG=$bug "$sim" ${mode:+"$mode"} --seeds "$seeds" --fail-fast \
            >"$work/$bug.log" || true
        first=$(sed -En 's/^(JACO_SIM_SEED=|story )//p' "$work/$bug.log" | sort -n | sed -n 1p)
        [ -z "$first" ] || break
    done

    if [ -z "$first" ]; then
        verdict=MISSED
    elif ! JACO_PLANTED_BUG='' "$sim" ${mode:+"$mode"} --from "${first%%:*}" --seeds 1 \
        >/dev/null; then
        verdict="UNPROVEN, since it also fails without the bug: seed $first"
    else
        verdict="found by seed $first"
        found=$((found + 1))
    fi
    printf '%-34s %.130s\n' "$bug" "$verdict"
done

echo "soak planted_bugs found=$found of=${#bugs[@]} seeds=$seeds"
[ "$found" = ${#bugs[@]} ]
