# shellcheck shell=bash
# The exit codes of commands that wait, for changes that a replica's health does not judge.

add() { echo "$1" >compose.override.yaml; }

main() {
    write_shop
    jaco apply jaco.yaml --wait

    # The health check keeps passing, and the site has no traffic.
    sed -i 's/port: 80/port: 81/' jaco.yaml
    expect 4 'rolled back: nothing listens on port 81' jaco apply jaco.yaml --wait
    fails '\[failure\] the rollout of shop was rolled back' jaco doctor
    sed -i 's/port: 81/port: 80/' jaco.yaml

    echo 'services: [{name: web, hook_timeout: 2s}]' >>jaco.yaml
    add "services: {web: {pre_start: [{command: [sleep, '600']}]}}"
    expect 4 'exceeded .hook_timeout' jaco apply jaco.yaml --wait

    add "services: {job: {image: '$REGISTRY/sleep:1', entrypoint: [sh, -c, 'sleep 7; false'],
        restart: 'no', deploy: {mode: replicated-job}}}"
    expect 4 'job: .*exited with code 1' jaco apply jaco.yaml --wait

    printf good | jaco secret set key
    add "{secrets: {key: {external: true}}, services: {web: {secrets: [key],
        entrypoint: [sh, -c, 'grep good /run/secrets/key && exec httpd -f']}}}"
    jaco apply jaco.yaml --wait
    printf bad | expect 4 'shop: web: rollout paused' jaco secret set key --wait
    printf good | jaco secret set key --wait

    jaco stop --wait
    omits shop-web docker ps
    prints STOPPED jaco status
    expect 4 'shop is stopped' jaco maintenance off shop --wait
    jaco start --wait
    prints ACTIVE jaco status
    fails 'not 1;' jaco rollout promote --if-revision 1

    # The port closes later, without a request or a health check to show it.
    add "services: {web: {entrypoint: [sh, -c, 'httpd; exec sleep 600'],
        healthcheck: !override {disable: true}}}"
    jaco apply jaco.yaml --wait
    jaco exec shop/web -- killall httpd
    eventually prints 'DOWN.*nothing listens on port 80' jaco status shop

    jaco delete shop --wait
    omits shop docker ps --all
}
