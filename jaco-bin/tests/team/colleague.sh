# shellcheck shell=bash
# The developer's part in `long/colleague.rs`: a project that the cluster builds from git.

# Shares the console, and adds a source whose first commit does not build.
prepare() {
    # Chromium runs on this host, and aborts its requests when an interface gets an address, as that
    # of each new container would.
    sysctl --quiet --ignore net.ipv6.conf.default.disable_ipv6=1

    set_store
    jaco api expose ops.example.com --console
    jaco env set shop SMTP_URL=mail.example.com
    write_project
    echo "RUN echo ERROR: no package 'left-pad' && false" >>Dockerfile

    git init --quiet --initial-branch main
    commit 'Open the shop'
    # The server ends with the host's network namespace.
    git daemon --detach --listen=127.0.0.1 --export-all --base-path="$HOME"
    eventually git ls-remote git://127.0.0.1/shop
    fails '' jaco source add shop git://127.0.0.1/shop --build-on node-1 --every 5s

    eventually get --head https://ops.example.com/
    jaco console --link --for colleague >~/link
    jaco console --link --for guest --read-only >~/guest-link
}

write_project() {
    cat >jaco.yaml <<END
deployment: shop
environment: [cluster]
backup: "0 0 1 1 *"
routes: [{domain: shop.example.com, service: web, port: 80}]
services: [{name: report, schedule: "0 8 1 1 *"}]
END
    cat >compose.yaml <<END
volumes: {orders: {}}
services:
  web:
    build: .
    env_file: .env
    stop_signal: SIGKILL
    healthcheck: {test: pidof httpd, interval: 1s}
    deploy: {update_config: {monitor: 1s}}
    volumes: ["orders:/data"]
  search:
    image: $REGISTRY/web:1
  report:
    image: $REGISTRY/sleep:1
    entrypoint: [sh, -c, echo sent the report]
END
    cat >Dockerfile <<END
FROM $REGISTRY/sleep:1
COPY start /start
ENTRYPOINT ["sh", "/start"]
END
    echo 'exec httpd -f -h /data' >start
}

push_build_fix() {
    write_project
    commit 'Drop the unused package'
}

push_mail() {
    # Only a release that has passed its probation is a target of a rollback.
    eventually prints '"probation_millis": 0' jaco status shop -o json

    cat >start <<'END'
echo 'INFO reading the settings'
case $SMTP_URL in
    smtp://*) exec httpd -f -h /data ;;
    *) echo 'FATAL SMTP_URL has no scheme' && exit 1 ;;
esac
END
    commit 'Send receipts by mail'
}

push_renamed_volume() {
    sed -i s/orders/sales/ compose.yaml
    commit 'Rename the volume'
}

take_order() { jaco exec shop/web -- sh -c 'echo one order >/data/index.html'; }

lose_order() { jaco exec shop/web -- rm /data/index.html; }

site_has_order() { eventually prints 'one order' get https://shop.example.com/; }

site_is_closed() { eventually fails 'Back at noon' get https://shop.example.com/; }

site_is_empty() { eventually fails 404 get https://shop.example.com/; }
