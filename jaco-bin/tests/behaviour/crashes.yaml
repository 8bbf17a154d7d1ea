crash-always-keeps-retrying:
  compose:
    services:
      app:
        command: [sh, -c, "[ $$(note start) -ge 6 ] || exit 1; note up; exec idle"]
        restart: always
  steps: |
    start
    await up
    count start
  outcome: "6"

crash-unless-stopped-keeps-retrying:
  compose:
    services:
      app:
        command: [sh, -c, "[ $$(note start) -ge 6 ] || exit 1; note up; exec idle"]
        restart: unless-stopped
  steps: |
    start
    await up
    count start
  outcome: "6"

crash-on-failure-keeps-retrying:
  compose:
    services:
      app:
        command: [sh, -c, "[ $$(note start) -ge 6 ] || exit 1; note up; exec idle"]
        restart: on-failure
  steps: |
    start
    await up
    count start
  outcome: "6"

crash-on-failure-with-a-limit:
  compose:
    services:
      app: {command: [sh, -c, "note start; exit 1"], restart: "on-failure:2"}
  steps: |
    start
    await start 3
    linger
    count start
  outcome: "3"

crash-with-max-attempts:
  compose:
    services:
      app:
        command: [sh, -c, "note start; exit 1"]
        deploy: {restart_policy: {condition: on-failure, max_attempts: 4}}
  steps: |
    start
    await start 5
    linger
    linger
    count start
  outcome: "5"

crash-with-restart-no:
  compose:
    services:
      app: {command: [sh, -c, "note start; exit 1"], restart: "no"}
  steps: |
    start
    await start
    linger
    count start
  outcome: "1"

crash-without-a-policy:
  compose:
    services:
      app: {command: [sh, -c, "[ $$(note start) -ge 2 ] || exit 1; exec idle"]}
  steps: |
    start
    await start
    linger
    count start
  outcome: "1"
  outcome_with_jaco: "2"

crash-until-the-database-listens:
  compose:
    services:
      db: {command: [sh, -c, "sleep 20; exec serve"], restart: always}
      app:
        command: [sh, -c, "timeout 5 wget -qO- http://db/ || exit 1; note connected; exec idle"]
        depends_on: [db]
        restart: always
  steps: |
    start
    await connected
    cat journal
  outcome: connected

crash-and-the-same-files-again:
  compose:
    services:
      app:
        command: [sh, -c, "[ $$(note start) -ge 2 ] || exit 1; note up; exec idle"]
        restart: "no"
  steps: |
    start
    await start
    linger
    start
    await up
    count start
  outcome: "2"

crash-and-written-files:
  compose:
    services:
      app:
        command:
          - sh
          - -c
          - |
            [ $$(note start) -ge 2 ] || { touch /tmp/file; exit 1; }
            [ -e /tmp/file ] && note file kept || note file lost
            exec idle
        restart: always
  steps: |
    start
    eventually grep file journal
  outcome: file kept

exit-zero-with-always:
  compose:
    services:
      app:
        command: [sh, -c, "[ $$(note start) -ge 3 ] || exit 0; note up; exec idle"]
        restart: always
  steps: |
    start
    await up
    count start
  outcome: "3"

exit-zero-with-on-failure:
  compose:
    services:
      app: {command: [note, start], restart: on-failure}
  steps: |
    start
    await start
    linger
    count start
  outcome: "1"
