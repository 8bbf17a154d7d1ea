#!/bin/bash
# Runs the file `steps` of the project in the current folder with one tool:
#
#   run.sh compose|jaco
#
# The output of the steps is the outcome. Everything that the tools print goes to standard error.
set -u
project=$(basename "$PWD")

# Each tool defines the same commands:
#
#   start              deploys the files, without waiting where the tool allows it
#   up                 deploys the files and waits
#   down               removes the project and keeps its volumes
#   restart <service>
#   scale <service> <count>
#   inside <service> <command>...    runs a command in the service's container
#   one_off <service> <command>...   runs a command in a new container
#   copy <path> <service>:<path>
#   logs <service>
#   containers <service>             prints the IDs of the running containers
if [ "$1" = compose ]; then
    compose() { timeout 150 "$JACO_COMPOSE" --progress quiet "$@"; }
    start() { compose up --detach --remove-orphans >&2; }
    up() { start; }
    down() { compose down --remove-orphans >&2; }
    restart() { compose restart "$1" >&2; }
    scale() { compose scale "$1=$2" >&2; }
    inside() { compose exec -T "$@"; }
    one_off() { compose run --rm -T "$@"; }
    copy() { compose cp "$1" "$2" >&2; }
    logs() { compose logs --no-log-prefix "$1"; }
    state() { compose ps --all; }
    labels=(com.docker.compose.project com.docker.compose.service)
else
    start() { jaco apply jaco.yaml --no-wait >&2; }
    up() { jaco apply jaco.yaml --wait --timeout 150s >&2; }
    down() { jaco delete "$project" --yes >&2; }
    restart() { jaco restart "$project/$1" >&2; }
    scale() { jaco scale "$project/$1=$2" >&2; }
    inside() { jaco exec "$project/$1" -- "${@:2}"; }
    one_off() { timeout 150 jaco run "$project/$1" -- "${@:2}"; }
    copy() { jaco cp "$1" "$project/$2" >&2; }
    logs() { jaco logs "$project/$1"; }
    state() { jaco status "$project"; }
    labels=(jaco.deployment jaco.service)
fi

containers() {
    docker ps --quiet --filter "label=${labels[0]}=$project" --filter "label=${labels[1]}=$1"
}

# Repeats a command until it succeeds, and prints its last output.
eventually() {
    local output deadline=$((SECONDS + 120))
    until output=$("$@" 2>errors); do
        [ $SECONDS -lt $deadline ] || { echo "timed out: $*: $(cat errors)"; return 1; }
        sleep 1
    done
    [ -z "$output" ] || echo "$output"
}

# Prints how often containers have noted a line.
count() { grep --count --line-regexp --fixed-strings "$1" journal || true; }

is_noted() { [ "$(count "$1")" -ge "$2" ]; }

# Waits until a line has been noted once, or the given number of times.
await() { eventually is_noted "$1" "${2:-1}"; }

has_containers() { [ "$(containers "$1" | wc -l)" = "$2" ]; }

# Waits until a service has exactly this number of running containers.
await_containers() { eventually has_containers "$@"; }

is_healthy() {
    [ "$(docker inspect --format '{{.State.Health.Status}}' "$(containers "$1")")" = healthy ]
}

# Leaves time for something that must not happen, such as a restart.
linger() { sleep 12; }

# Sets a variable in .env.
define() { sed -i "/^$1=/d" .env && echo "$1=$2" >>.env; }

# Prints "yes" or "no" for the success of a command.
succeeds() { if "$@" >&2; then echo yes; else echo no; fi; }

(
    set -e
    source ./steps
) </dev/null

{ echo "journal:"; head -n 30 journal; state; } >&2
down
