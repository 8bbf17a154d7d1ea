#!/bin/bash
# Builds the image of all scenarios and pushes it to the registry of a test cluster:
#
#   push-image.sh <registry> <port of the journal>
#
# The tags are 1, 2 (another $VERSION) and volume (declares /data). The image has busybox and:
#
#   note <line>   appends a line to the journal, and prints how often the journal has it
#   idle          waits for SIGTERM
#   serve         serves the hostname on port 80 until SIGTERM; the default command
set -euo pipefail

registry=$1
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT
cd "$context"

put() { printf '#!/bin/sh\n%s\n' "$2" | install -D /dev/stdin "bin/$1"; }
put note "echo \"\$PROJECT \$*\" | nc ${registry%:*} $2"
put idle 'trap "exit 0" TERM; while :; do sleep 3600 & wait; done'
put serve 'hostname >/tmp/index.html; httpd -p 80 -h /tmp; exec idle'

push() {
    printf '%s\n' "${@:2}" >Dockerfile
    DOCKER_BUILDKIT=0 docker build --quiet --tag "$registry/scenario:$1" .
    docker push --quiet "$registry/scenario:$1"
}
push 1 "FROM $registry/sleep:1" 'COPY bin /bin' 'ENV VERSION=1' 'CMD ["serve"]'
push 2 "FROM $registry/scenario:1" 'ENV VERSION=2'
push volume "FROM $registry/scenario:1" 'VOLUME /data'
