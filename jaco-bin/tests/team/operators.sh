# shellcheck shell=bash
# The second operator of `long/console_faults.rs`.

# Writes a project with two volumes on the last node, and a log on every node.
write_project() {
    # Chromium aborts its requests when an interface gets an address.
    sysctl --quiet --ignore net.ipv6.conf.default.disable_ipv6=1

    cat >jaco.yaml <<END
deployment: shop
environment: [cluster]
routes: [{domain: shop.example.com, service: web, port: 80}]
END
    cat >compose.yaml <<END
volumes: {data: {}, uploads: {}}
services:
  web:
    image: $REGISTRY/sleep:1
    entrypoint: [sh, -c, 'test ! -e /broken && echo serving $1 && exec httpd -f -h /data']
    command: []
    stop_signal: SIGKILL
    healthcheck: {test: pidof httpd, interval: 1s}
    deploy: {update_config: {monitor: 1s}}
    volumes: ["data:/data", "uploads:/uploads"]
  counter:
    image: $REGISTRY/sleep:1
    entrypoint: [sh, -c, 'for n in \$\$(seq 1 2 599); do echo odd \$\$n; echo even \$\$((n + 1));
      usleep 2000; done; exec sleep 1d']
    stop_signal: SIGKILL
    deploy: {mode: global}
  worker: {image: $REGISTRY/sleep:1, stop_signal: SIGKILL}
END
}

deploy() {
    write_project "$1"
    jaco deploy
    eventually prints '"probation_millis": 0' jaco status shop -o json
}

dialogs() {
    echo -e "FROM $REGISTRY/sleep:1\nRUN touch /broken" |
        docker build --quiet --tag "$REGISTRY/crash:1" -
    docker push --quiet "$REGISTRY/crash:1"
    deploy first
    deploy second
}

deploy_third() { deploy third; }

deploy_fourth() { deploy fourth; }

lock() { jaco lock shop --message 'release day'; }

third_still_runs() {
    prints 'serving third' jaco logs shop/web --tail 1
    jaco unlock shop
}

variables_are_exact() {
    prints '"EMPTY",.*"value": "".*"TYPED",.*"value": "one"' \
        jaco env list shop --show-secrets -o json
}

stop_worker() { jaco stop shop/worker; }

no_shell_is_left() {
    prints 'sleep 1d' jaco exec shop-counter-node-2 -- ps
    eventually omits 'vi /tmp|/bin/sh| sh$' jaco exec shop-counter-node-2 -- ps
}

losses() {
    write_project first
    echo 'backup: "0 0 1 1 *"' >>jaco.yaml
    set_store

    # The data goes to the last node, which may then lose it.
    jaco node drain node-1
    jaco node drain node-2
    jaco deploy
    jaco node undrain node-1
    jaco node undrain node-2
    jaco exec shop/web -- sh -c 'echo saved order >/data/index.html'
    jaco backup create shop
    jaco exec shop/web -- sh -c 'echo later order >/data/index.html'
}

site_has_saved_order() { eventually prints 'saved order' get https://shop.example.com/; }

commits() {
    write_project first
    git init --quiet --initial-branch main
    commit first
    git daemon --detach --listen=127.0.0.1 --export-all --base-path="$HOME"
    eventually jaco source add shop git://127.0.0.1/shop --every 5s
    eventually prints '"probation_millis": 0' jaco status shop -o json
}

push_failing_migration() {
    echo 'services: {worker: {pre_start: [{command: ["false"]}]}}' >compose.override.yaml
    commit Migrate
    eventually prints 'rolled back' jaco source commits shop
}

push_invalid_commit() {
    echo 'services: {worker: {image: ""}}' >compose.override.yaml
    commit Break
    eventually prints rejected jaco source list
}
