stop-sends-sigterm:
  compose:
    services:
      app: {command: [sh, -c, "trap 'note term; exit' TERM; note start; idle & wait"]}
  steps: |
    up
    await start
    down
    await_containers app 0
    cat journal
  outcome: |
    start
    term

stop-sends-the-stop-signal:
  compose:
    services:
      app:
        command: [sh, -c, "trap 'note usr1; exit' USR1; note start; idle & wait"]
        stop_signal: SIGUSR1
  steps: |
    up
    await start
    down
    await_containers app 0
    cat journal
  outcome: |
    start
    usr1

stop-waits-for-the-grace-period:
  compose:
    services:
      app:
        command: [sh, -c, "trap 'sleep 13; note flushed; exit' TERM; note start; idle & wait"]
        stop_grace_period: 1m
  steps: |
    up
    await start
    down
    await_containers app 0
    count flushed
  outcome: "1"

stop-kills-after-the-grace-period:
  compose:
    services:
      app:
        command: [sh, -c, "trap 'note term; sleep 8; note flushed' TERM; note start; idle & wait"]
        stop_grace_period: 2s
  steps: |
    up
    await start
    down
    await_containers app 0
    cat journal
  outcome: |
    start
    term

stop-runs-the-hooks:
  compose:
    services:
      app:
        command: [sh, -c, "trap 'note term; exit' TERM; idle & wait"]
        post_start: [{command: [note, post-start]}]
        pre_stop: [{command: [note, pre-stop]}]
  steps: |
    up
    await post-start
    down
    await_containers app 0
    cat journal
  outcome: |
    post-start
    pre-stop
    term

restart-affects-one-service:
  compose:
    services:
      db: {command: [sh, -c, "note db; exec idle"]}
      app: {command: [sh, -c, "note app; exec idle"], depends_on: [db]}
  steps: |
    up
    await app
    restart db
    await db 2
    linger
    count app
  outcome: "1"

restart-includes-dependents:
  compose:
    services:
      db: {command: [sh, -c, "note db; exec idle"]}
      app:
        command: [sh, -c, "note app; exec idle"]
        depends_on: {db: {condition: service_started, restart: true}}
  steps: |
    up
    await app
    restart db
    await app 2
    count db
  outcome: "2"

restart-and-written-files:
  compose:
    services:
      app: {command: [sh, -c, "note start; exec idle"]}
  steps: |
    up
    inside app touch /tmp/file
    restart app
    await start 2
    await_containers app 1
    succeeds inside app test -e /tmp/file
  outcome: "yes"

restart-runs-a-job-again:
  compose:
    services:
      migrate: {command: [note, migrate]}
      app:
        depends_on: {migrate: {condition: service_completed_successfully}}
  steps: |
    up
    restart migrate
    await migrate 2
    count migrate
  outcome: "2"
