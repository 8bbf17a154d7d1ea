# shellcheck shell=bash
# Assertions for the scripts of the tests.

# Checks the exit status of a command, and its output: expect <status> <pattern> <command>...
expect() {
    local output status=0
    output=$(trap - ERR && "${@:3}" 2>&1) || status=$?

    # shellcheck disable=SC2053 # The status is a pattern.
    [[ $status == $1 && $output =~ $2 ]] && return
    echo "expected status $1 and \"$2\" from ${*:3}, got $status: $output" >&2
    return 1
}

prints() { expect 0 "$@"; }

fails() { expect '[1-9]*' "$@"; }

omits() {
    local output
    output=$("${@:2}") && [[ ! $output =~ $1 ]] && return
    echo "expected success without \"$1\" from ${*:2}: $output" >&2
    return 1
}

eventually() {
    local deadline=$((SECONDS + 150))
    while ((SECONDS < deadline)); do
        "$@" 2>/dev/null && return
        sleep 0.5
    done
    "$@"
}

get() { curl --silent --show-error --fail-with-body --max-time 30 "$@"; }
