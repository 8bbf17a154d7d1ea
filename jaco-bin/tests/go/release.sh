#!/bin/sh
# Ten commands of a pipeline that was written for the Go version, and that parses their output.
set -eux

jaco version | grep -x '[0-9.]*'
# shellcheck disable=SC2034 # The caller has exported it.
JACO_TOKEN=$(jaco token issue --all --server "$LEADER" --name pipeline | awk '/^Token for pipeline/ { print $NF }')
jaco node list --server "$LEADER" | grep node-2
jaco validate --jaco hello/jaco.yaml --compose hello/docker-compose.yml
jaco apply --server "$LEADER" hello/jaco.yaml | grep 'Applied revision: 2'
jaco status --server "$LEADER" notes --output json | grep '"tls": "off"'
jaco logs --server "$LEADER" notes/agent | grep watching
jaco rollback --server "$LEADER" hello | grep 'Rolled back to revision: '
jaco delete --server "$LEADER" hello | grep -x 'Deleted deployment: hello'
jaco backup --server "$LEADER" --token "$OPERATOR_TOKEN" --output state.tar.gz | grep '^Wrote [0-9]* bytes to state'
