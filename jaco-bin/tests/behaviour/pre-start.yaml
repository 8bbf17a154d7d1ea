pre-start-runs-in-order:
  compose:
    services:
      db:
        command: [sh, -c, "sleep 3; note db; touch /tmp/ready; exec idle"]
        healthcheck: {test: "test -e /tmp/ready", interval: 1s, retries: 60}
      app:
        command: [sh, -c, "note app; exec idle"]
        scale: 2
        depends_on: {db: {condition: service_healthy}}
        pre_start:
          - command: [sh, -c, "sleep 2; note first"]
          - command: note second
  steps: |
    up
    await app 2
    cat journal
  outcome: |
    db
    first
    second
    app
    app

pre-start-runs-once-per-change:
  compose:
    services:
      app:
        command: [sh, -c, "note app; exec idle"]
        environment: {RELEASE: "${RELEASE:-1}"}
        pre_start: [{command: note step}]
  steps: |
    up
    up
    restart app
    await app 2
    await_containers app 1
    scale app 2
    await app 3
    count step
    define RELEASE 2
    up
    count step
  outcome: |
    1
    2

pre-start-has-one-attempt:
  compose:
    services:
      app:
        command: [sh, -c, "note app; exec idle"]
        restart: always
        pre_start:
          - command: [sh, -c, "note first; exit 3"]
          - command: note second
  steps: |
    succeeds up
    linger
    cat journal
  outcome: |
    no
    first

pre-start-prepares-a-volume:
  compose:
    services:
      app:
        entrypoint: [sh, -c, "touch /data/own; note $$(ls /data); exec idle"]
        user: "1000"
        cap_drop: [ALL]
        environment: {KEPT: service, REPLACED: service}
        volumes: ["data:/data"]
        pre_start:
          - command: [sh, -c, "chown 1000 . && touch $$KEPT-$$REPLACED"]
            user: "0"
            working_dir: /data
            environment: {REPLACED: step}
    volumes: {data: {}}
  steps: |
    up
    await "own service-step"
    cat journal
  outcome: own service-step
