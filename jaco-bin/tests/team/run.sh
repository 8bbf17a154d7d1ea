#!/usr/bin/env bash
# Runs a function of another script in this folder, in a mount namespace of its own.
#
#   run.sh <script> <function>
#
# `support/team.rs` sets HOME, REGISTRY and NODES.
set -Eeuo pipefail
trap 'echo "failed at ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR
trap 'jobs -p | xargs -r kill' EXIT

tests=$(dirname "$0")/..
# shellcheck source=/dev/null
source "$tests/team/checks.sh"
mount --bind ~/hosts /etc/hosts
export SSL_CERT_FILE=~/root.pem CURL_CA_BUNDLE=~/root.pem
mkdir -p ~/shop
cd ~/shop

# Prints a code block: guide <page> <language> <number>.
guide() {
    awk -v fence="\`\`\`$2" -v wanted="$3" \
        '/^```/ {inside = $0 == fence && ++count == wanted; next} inside' \
        "$tests/../../docs/guides/$1.md"
}

# Runs a code block of a guide, and fails if the guide lacks it.
follow() {
    local commands
    commands=$(guide "$1" sh "$2")
    [[ -n $commands ]] && eval "$commands"
}

# Runs jaco with a token, through the node's own API port.
as() { jaco --server "${NODES%% *}:7000" --token "$@"; }

commit() {
    git add --all
    git -c user.name=test -c user.email=test@example.com commit --quiet --message "$1"
}

# Writes a project whose only service serves the files of its volume.
write_shop() {
    cat >jaco.yaml <<END
deployment: shop
routes: [{domain: shop.example.com, service: web, port: 80}]
END
    cat >compose.yaml <<END
volumes: {data: {}}
services:
  web:
    image: $REGISTRY/sleep:1
    entrypoint: [sh, -c, 'test ! -e /data/broken && exec httpd -f -h /data']
    command: []
    stop_signal: SIGKILL
    healthcheck: {test: pidof httpd, interval: 1s}
    deploy: {update_config: {monitor: 1s}}
    volumes: ["data:/data"]
END
}

# Keeps the backups in the directory of the host, since a store cannot be in /tmp.
set_store() { jaco backup store "$(dirname "$DOCKER_CONFIG")/backups" >/dev/null; }

# Deploys the project, and backs up a private line.
deploy_with_backup() {
    set_store
    echo 'backup: "0 0 1 1 *"' >>jaco.yaml
    jaco apply jaco.yaml --wait
    jaco exec shop/web -- sh -c 'echo "orders of private-person" >/data/index.html'
    jaco backup create shop
}

# Waits until the cluster has no trace of the preview pr-12.
await_no_preview() {
    eventually omits pr-12 jaco status -o json
    omits pr-12 jaco preview list
    omits pr-12 jaco cert list
    omits pr-12 jaco volume status -o json
    prints shop.pr-12/ jaco audit --type subnet_released
}

# shellcheck source=/dev/null
source "$tests/team/$1.sh"
"$2"
