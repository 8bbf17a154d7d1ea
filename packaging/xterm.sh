#!/usr/bin/env bash
# Takes the console's terminal from the npm packages of xterm.js. The files are committed, so that
# cargo alone builds JACO. To update them, change a version and run this script.
set -euo pipefail
target=$(dirname "$0")/../jaco-cli/src/commands/console/page/xterm

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
npm install --silent --ignore-scripts --no-audit --prefix "$work" \
    @xterm/xterm@6.0.0 @xterm/addon-fit@0.11.0

packages=$work/node_modules/@xterm
install -D --mode 644 --target-directory "$target" \
    "$packages"/xterm/{LICENSE,css/xterm.css,lib/xterm.mjs} "$packages/addon-fit/lib/addon-fit.mjs"
