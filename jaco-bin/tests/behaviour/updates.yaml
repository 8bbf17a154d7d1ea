update-without-a-change:
  compose:
    services:
      app: {command: [sh, -c, "note start; exec idle"]}
  steps: |
    up
    before=$(containers app)
    up
    succeeds test "$(containers app)" = "$before"
  outcome: "yes"

update-replaces-one-service:
  compose:
    services:
      db: {command: [sh, -c, "note db ${TITLE:-one}; exec idle"]}
      app: {command: [sh, -c, "note app; exec idle"], depends_on: [db]}
  steps: |
    up
    await app
    define TITLE two
    up
    await 'db two'
    linger
    count app
  outcome: "1"

update-restarts-dependents:
  compose:
    services:
      db: {command: [sh, -c, "note db ${TITLE:-one}; exec idle"]}
      app:
        command: [sh, -c, "note app; exec idle"]
        depends_on: {db: {condition: service_started, restart: true}}
  steps: |
    up
    await app
    define TITLE two
    up
    await app 2
    count 'db two'
  outcome: "1"

update-of-the-image:
  compose:
    services:
      app: {}
  steps: |
    up
    inside app touch /tmp/file
    define TAG 2
    up
    await_containers app 1
    inside app sh -c 'echo $VERSION'
    succeeds inside app test -e /tmp/file
  outcome: |
    2
    no

update-overlaps-two-versions:
  compose:
    services:
      app:
        command: [sh, -c, "trap 'note stop; exit' TERM; note start $$VERSION; idle & wait"]
      client: {command: [sleep, "600"], stop_signal: SIGKILL, depends_on: [app]}
  steps: |
    up
    await 'start 1'
    define TAG 2
    up
    await 'start 2'
    await stop
    tail -n 2 journal
  outcome: |
    stop
    start 2
  outcome_with_jaco: |
    start 2
    stop

update-stops-a-single-worker-first:
  compose:
    services:
      app:
        command: [sh, -c, "trap 'note stop; exit' TERM; note start $$VERSION; idle & wait"]
  steps: |
    up
    await 'start 1'
    define TAG 2
    up
    await 'start 2'
    await stop
    tail -n 2 journal
  outcome: |
    stop
    start 2

update-stops-a-writer-first:
  compose:
    services:
      db:
        command: [sh, -c, "trap 'note stop; exit' TERM; note start $$VERSION; idle & wait"]
        volumes: ["data:/data"]
    volumes: {data: {}}
  steps: |
    up
    await 'start 1'
    define TAG 2
    up
    await 'start 2'
    tail -n 2 journal
  outcome: |
    stop
    start 2

update-that-crashes:
  compose:
    services:
      app: {command: [sh, -c, "note start $$VERSION; [ $$VERSION = 1 ] && exec idle"]}
  steps: |
    up
    linger
    define TAG 2
    up || true
    await 'start 2'
    linger
    containers app | wc -l
  outcome: "0"
  outcome_with_jaco: "1"

update-removes-a-service:
  compose:
    services:
      app: {}
      extra: {}
  steps: |
    up
    await_containers extra 1
    python3 -c "import json; file = json.load(open('compose.yaml')); del file['services']['extra']
    json.dump(file, open('compose.yaml', 'w'))"
    up
    await_containers extra 0
    containers app | wc -l
  outcome: "1"

update-and-an-unchanged-job:
  compose:
    services:
      migrate: {command: [note, migrate]}
      app:
        command: [sh, -c, "note app ${TITLE:-one}; exec idle"]
        depends_on: {migrate: {condition: service_completed_successfully}}
  steps: |
    up
    define TITLE two
    up
    await 'app two'
    count migrate
  outcome: "2"
  outcome_with_jaco: "1"

update-runs-a-changed-job-first:
  compose:
    services:
      migrate: {command: [sh, -c, "sleep 2; note migrate $$VERSION"]}
      app:
        command: [sh, -c, "note app $$VERSION; exec idle"]
        depends_on: {migrate: {condition: service_completed_successfully}}
  steps: |
    up
    await 'app 1'
    define TAG 2
    up
    await 'app 2'
    tail -n 2 journal
  outcome: |
    migrate 2
    app 2

scale-keeps-running-containers:
  compose:
    services:
      web: {command: [sh, -c, "note start; exec idle"]}
  steps: |
    up
    scale web 3
    await start 3
    scale web 1
    await_containers web 1
    count start
  outcome: "3"
