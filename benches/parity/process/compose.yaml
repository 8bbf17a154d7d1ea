# The command, user and environment of a container.
services:
  words:
    image: ${IMAGE}
    entrypoint: ["/bin/sh", "-c"]
    command: ["trap 'exit 0' USR1; while :; do sleep 1; done", "$${0}", "a b"]
    environment:
      PLAIN: value
      NUMBER: 8
      QUOTED: "two words = one value"
      FLAG: "true"
    env_file:
      - words.env
    user: "1000:1000"
    group_add: ["10", app]
    working_dir: /data
    hostname: words
    domainname: parity.example
    stop_signal: SIGUSR1
    stop_grace_period: 1m30s
    labels:
      example.org/team: shop
      empty: ""
    init: true
    healthcheck:
      test: [CMD, "true"]
      interval: 2s
      timeout: 1500ms
      start_period: 1s
      retries: 4
    pull_policy: if_not_present
    platform: linux/amd64

  shell:
    image: ${IMAGE}
    command: sh -c "echo 'as one string' && exec sleep 100000"
    labels: [example.org/team=shop, switch]
    environment: [LISTED=1, "SPACED=a  b"]
    tty: true
    stdin_open: true
    init: false
    stop_signal: SIGKILL
    healthcheck:
      test: "true || exit 1"
      interval: 1s

  plain:
    image: ${IMAGE}
    runtime: runc
    healthcheck: {disable: true}
