#!/usr/bin/env bash
# Runs a function of another script in this folder. Commands run on the host `$host`.
#
#   run.sh <script> <function>
#
# `support/operator.rs` sets HOME, HOSTS and REGISTRY, and serves the requests of `daemon`.
set -Eeuo pipefail
trap 'echo "failed at ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR
trap '(($? == 0)) || describe_cluster; jobs -p | xargs -r kill' EXIT
exec 3>&1 4<&0 >&2 </dev/null

tests=$(dirname "$0")/..
store=$HOSTS/store
host=1
# shellcheck source=/dev/null
source "$tests/team/checks.sh"
mkdir -p ~/shop
cd ~/shop

# daemon <start|kill> <host>
daemon() { echo "$*" >&3 && read -r <&4; }

on() { host=$1 "${@:2}"; }

# Replaces this shell with a program on the host.
enter() {
    # shellcheck source=/dev/null
    source ~/"$host.env"
    export JACO_CONFIG=$HOSTS/$host/jacod.yaml JACO_STATE_KEY=$HOSTS/$host/state.key
    exec nsenter --net="$NETWORK" unshare --uts \
        sh -c 'hostname "$0" && exec "$@"' "node-$host" "$@" 3>&- 4<&-
}

jaco() (enter jaco "$@")

docker() (enter docker "$@")

curl() (enter curl --noproxy '*' "$@")

ip() (enter ip "$@")

address() (enter printenv ADDRESS)

describe_cluster() {
    jaco cluster status || true
    jaco status || true
}

systemctl() {
    [[ $1 != @(stop|restart) ]] || daemon kill "$host"
    [[ $1 == stop ]] || daemon start "$host"
}

# Runs a code block of the manual: follow <heading> [number].
follow() {
    local block
    block=$(awk -v heading="$1" -v wanted="${2:-1}" '
        /^#/ {sub(/^#+ /, ""); section = $0}
        /^```/ {inside = $0 == "```sh" && section == heading && ++count == wanted; next}
        inside {printf "%s && ", $0}' "$tests/../../docs/operations/recovery.md")

    [[ -n $block ]] && eval "${block//\/var\/backups\/jaco/$store} true"
}

power_off() {
    local host
    for host; do daemon kill "$host"; done
    for host; do
        for id in $(docker ps --quiet); do docker kill "$id" || true; done
        rm -rf "${HOSTS:?}/$host/memory/"*
    done
}

init() {
    jaco cluster init --no-systemd-enable >/dev/null
    eventually prints READY jaco node list
}

join() {
    for other; do
        eval "on $other $(jaco node issue-join-token)"
        eventually prints "node-${other}[^"$'\n'"]*READY" jaco node list
    done
}

# Only the leader shows who votes, and a busy machine can cause an election.
await_voters() { eventually prints '( VOTER.*){3}' status_from_each_node; }

status_from_each_node() {
    local host
    for host in 1 2 3; do jaco cluster status; done
}

# Waits for two saved states, of which the second has begun after this call.
await_saved_state() {
    for _ in 1 2; do
        touch ~/mark
        jaco node label "node-$host" "turn=$RANDOM"
        eventually prints . find "$store" -path '*/states/*' -newer ~/mark
    done
}

recover() {
    local refusal
    daemon kill "$host"
    refusal=$(jaco cluster recover --force-new-cluster -o json || true)
    [[ $refusal =~ expected[^0-9]*([0-9]+) ]]
    follow 'Most hosts are lost' 2 <<<"${BASH_REMATCH[1]}"
}

# Writes a project that serves the files of its volume, with more lines for jaco.yaml.
write_shop() {
    printf '%s\n' 'deployment: shop' "$@" \
        'routes: [{domain: shop.test, service: db, port: 80, tls: off}]' >jaco.yaml
    cat >compose.yaml <<END
volumes: {db: {}}
services:
  db:
    image: $REGISTRY/web:1
    stop_signal: SIGKILL
    volumes: ["db:/www/db"]
END
}

put() { jaco exec shop/db -- sh -c "echo $1 >/www/db/row"; }

row() { get --header 'Host: shop.test' http://127.0.0.1/db/row; }

serves() { eventually prints "^$1\$" row; }

# shellcheck source=/dev/null
source "$tests/disasters/$1.sh"
"$2"
