run-passes-input-and-exit-code:
  compose:
    services:
      app: {environment: {TITLE: one}}
  steps: |
    up
    echo input | one_off app sh -c 'cat; echo $TITLE; exit 3' || echo "code $?"
  outcome: |
    input
    one
    code 3

run-has-names-and-volumes:
  compose:
    services:
      db: {hostname: one}
      app: {volumes: ["data:/data"]}
    volumes: {data: {}}
  steps: |
    up
    eventually inside app wget -qO /dev/null http://db/
    one_off app wget -qO /data/file http://db/
    inside app cat /data/file
  outcome: one

run-is-not-restarted:
  compose:
    services:
      app: {restart: always}
  steps: |
    up
    succeeds one_off app sh -c 'note run; exit 1'
    linger
    count run
  outcome: |
    no
    1

run-gets-no-requests:
  compose:
    services:
      web: {}
      app: {}
  steps: |
    up
    one_off web sh -c 'note run; until [ -e /tmp/done ]; do sleep 1; done' >&2 &
    await run
    inside app nslookup -type=a web | grep -c '^Address: '
    for container in $(containers web); do docker exec "$container" touch /tmp/done; done
  outcome: "1"

exec-has-the-settings:
  compose:
    services:
      app: {user: app, working_dir: /www, init: true}
  steps: |
    up
    inside app sh -c 'whoami; pwd; cat /proc/1/comm; exit 4' || echo "code $?"
  outcome: |
    app
    /www
    docker-init
    code 4

exec-waits-for-slow-input:
  compose:
    services:
      app: {}
  steps: |
    up
    (sleep 3; echo late) | inside app cat
  outcome: late

lost-output-fails-the-command:
  compose:
    services:
      app: {}
  steps: |
    up
    fill() { "$@" seq 100000 >/dev/full; }
    succeeds fill inside app
  outcome: "no"

copy-reaches-every-replica:
  compose:
    services:
      app: {scale: 2}
  steps: |
    up
    await_containers app 2
    echo copied >file
    copy file app:/tmp/file
    for container in $(containers app); do docker exec "$container" cat /tmp/file; done
  outcome: |
    copied
    copied

logs-have-both-streams:
  compose:
    services:
      app: {command: [sh, -c, "echo to-stdout; echo to-stderr >&2; note start; exec idle"]}
  steps: |
    up
    await start
    logs app 2>&1 | grep -o 'to-std...' | sort
  outcome: |
    to-stderr
    to-stdout
