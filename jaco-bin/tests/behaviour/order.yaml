order-waits-for-health:
  compose:
    services:
      db:
        command: [sh, -c, "sleep 4; note db; touch /tmp/ready; exec idle"]
        healthcheck: {test: "test -e /tmp/ready", interval: 1s, retries: 60}
      app:
        command: [sh, -c, "note app; exec idle"]
        depends_on: {db: {condition: service_healthy}}
  steps: |
    up
    await app
    cat journal
  outcome: |
    db
    app

order-waits-for-jobs-in-a-chain:
  compose:
    services:
      migrate: {command: [sh, -c, "sleep 3; note migrate"]}
      seed:
        command: [sh, -c, "sleep 1; note seed"]
        depends_on: {migrate: {condition: service_completed_successfully}}
      app:
        command: [sh, -c, "note app; exec idle"]
        depends_on: {seed: {condition: service_completed_successfully}}
  steps: |
    up
    await app
    cat journal
  outcome: |
    migrate
    seed
    app

order-ignores-health-by-default:
  compose:
    services:
      db:
        healthcheck: {test: "false", interval: 5s, start_period: 10m}
      app:
        command: [sh, -c, "note app; exec idle"]
        depends_on: [db]
  steps: |
    start
    await app
    cat journal
  outcome: app

order-stops-at-a-failed-job:
  compose:
    services:
      migrate: {command: [sh, -c, "note migrate; exit 1"], restart: "no"}
      app:
        command: [sh, -c, "note app; exec idle"]
        depends_on: {migrate: {condition: service_completed_successfully}}
  steps: |
    succeeds up
    linger
    cat journal
  outcome: |
    no
    migrate

order-stops-at-an-unhealthy-service:
  compose:
    services:
      db:
        healthcheck: {test: "false", interval: 1s, retries: 2}
      app:
        command: [sh, -c, "note app; exec idle"]
        depends_on: {db: {condition: service_healthy}}
  steps: |
    succeeds up
    count app
  outcome: |
    no
    0

order-skips-an-optional-dependency:
  compose:
    services:
      debugger: {command: [sh, -c, "note debugger; exec idle"], profiles: [debug]}
      app:
        command: [sh, -c, "note app; exec idle"]
        depends_on: {debugger: {condition: service_started, required: false}}
  steps: |
    up
    await app
    cat journal
  outcome: app

order-of-stopping:
  compose:
    services:
      db:
        command: [sh, -c, "trap 'note db; exit' TERM; note start; idle & wait"]
      app:
        command: [sh, -c, "trap 'sleep 6; note app; exit' TERM; note start; idle & wait"]
        depends_on: [db]
  steps: |
    up
    await start 2
    down
    await app
    await db
    grep -v start journal
  outcome: |
    app
    db
