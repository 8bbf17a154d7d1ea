#!/bin/bash
# Calls a function of the client.sh in the current folder. README.md lists the functions.
#
#   client.sh <function> [<key>...]
set -euo pipefail

# Runs curl against $NODE, whichever domain the URL has.
http() {
    curl --silent --show-error --fail --max-time "${TIMEOUT:-60}" --noproxy '*' \
        --connect-to "::$NODE:" "$@"
}

# Fails unless standard input contains the text.
contains() {
    local input
    input=$(cat)
    [[ $input == *"$1"* ]] || { echo "expected $1, got: ${input:0:200}" >&2; return 1; }
}

# Fails unless standard input contains every key.
contains_keys() {
    local missing
    missing=$(comm -13 <(grep -o 'k[0-9]\{5\}' | sort -u) <(printf '%s\n' "$@" | sort))
    [ -z "$missing" ] || { echo "missing:" $missing >&2; return 1; }
}

prepare() { :; }

# Reading all writes takes longer than one request of the load.
[ "$1" != verify ] || TIMEOUT=60

source ./client.sh
"$@"
