# shellcheck shell=bash
# A drain and a change of the store succeed only if they have done their work.

row() { get "http://${NODES%% *}:$1/index.html"; }

# Deploys a service with a volume to node-1: deploy_on_first_node <name> <port> <compose key>
deploy_on_first_node() {
    echo "deployment: $1" >jaco.yaml
    cat >compose.yaml <<END
volumes: {data: {}}
services:
  web:
    image: $REGISTRY/sleep:1
    entrypoint: [sh, -c, 'exec httpd -f -p $2 -h /data']
    command: []
    stop_signal: SIGKILL
    healthcheck: {test: pidof httpd, interval: 1s}
    volumes: ['data:/data']
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.hostname == node-1]}}
    $3
END
    jaco apply jaco.yaml --wait
    sed -i 's/, placement: .*/}/' compose.yaml
    jaco apply jaco.yaml --wait
    jaco exec "$1/web" -- sh -c "echo $1 >/data/index.html"
}

# Another program has the ports 8098 and 8099 on node-2.
service_that_fails_elsewhere_returns() {
    deploy_on_first_node host 8098 'network_mode: host'
    deploy_on_first_node port 8099 'ports: [{target: 8099, published: 8099, mode: host}]'

    expect 4 'still runs replicas with data: host-web.*--move-volumes' jaco node drain node-1
    jaco node undrain node-1

    expect 4 'is cancelled.*host runs again.*port runs again' jaco node drain node-1 --move-volumes
    prints host row 8098
    eventually prints port row 8099
    omits DRAIN jaco node list
}

cancelled_drain_fails() {
    echo 'deployment: slow' >jaco.yaml
    cat >compose.yaml <<END
services:
  web:
    image: $REGISTRY/sleep:1
    stop_signal: SIGKILL
    healthcheck: {test: 'test -e /ready || { sleep 9; touch /ready; }', interval: 1s, timeout: 20s}
END
    jaco apply jaco.yaml --wait

    local node status=0
    node=$(jaco ps slow | grep --only-matching --max-count 1 'node-[0-9]')
    jaco node drain "$node" >drain.log 2>&1 &
    eventually prints 'replicas left' cat drain.log
    jaco node undrain "$node"

    wait $! || status=$?
    [[ $status == 4 ]]
    prints 'was cancelled' cat drain.log
}

# The replica stops before its replacement starts.
replacement_that_fails_fails_the_drain() {
    mkdir settings
    echo default >settings/file
    echo 'deployment: copy' >jaco.yaml
    cat >compose.yaml <<END
services:
  web:
    image: $REGISTRY/sleep:1
    entrypoint: [sh, -c, 'exec httpd -f -p 8098 -h /settings']
    command: []
    network_mode: host
    stop_signal: SIGKILL
    healthcheck: {test: pidof httpd, interval: 1s}
    volumes: ['./settings:/settings:ro']
    deploy: {update_config: {order: stop-first}}
END
    jaco delete host --wait
    jaco node drain node-2
    jaco apply jaco.yaml --wait
    jaco node undrain node-2

    expect 4 'copy does not work without node-1' jaco node drain node-1
    jaco node undrain node-1
    eventually prints default get "http://${NODES%% *}:8098/file"
    jaco delete copy --wait
}

store_stays_if_its_password_cannot_be_saved() {
    local stores
    stores=$(dirname "$DOCKER_CONFIG")
    jaco backup store "$stores/old" >/dev/null

    fails 'write /missing' jaco backup store "$stores/new" --new --save-password /missing/password
    prints "$stores/old" jaco backup status
}

main() {
    service_that_fails_elsewhere_returns
    replacement_that_fails_fails_the_drain
    cancelled_drain_fails
    store_stays_if_its_password_cannot_be_saved
}
