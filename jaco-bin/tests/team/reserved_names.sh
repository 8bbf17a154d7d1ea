# shellcheck shell=bash
# Prepares the cluster for `reserved_names.py`: a canary that must stay, and every entrance.

# shellcheck disable=SC2154 # run.sh sets `tests`.
main() {
    cat >jaco.yaml <<END
deployment: shop
acme: off
routes: [{domain: shop.example.com, service: web, port: 80}]
services: [{name: web, rollout: {canary: 10}}]
previews: {domain: "{name}.preview.example.com"}
END
    for version in 1 2; do
        cat >compose.yaml <<END
services:
  web:
    image: $REGISTRY/sleep:1
    entrypoint: [httpd, -f]
    stop_signal: SIGKILL
    environment: {VERSION: $version}
    deploy: {update_config: {monitor: 1s}}
END
        jaco apply jaco.yaml --wait
    done

    git daemon --listen=127.0.0.1 --export-all --base-path="$HOME" &
    jaco api expose ops.example.com --console
    eventually prints '"openapi"' get https://ops.example.com/v1/openapi.json

    python3 "$tests/team/reserved_names.py"
}
