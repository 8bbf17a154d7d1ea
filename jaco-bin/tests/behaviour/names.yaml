name-of-a-service:
  compose:
    services:
      web: {hostname: one}
      app: {}
  steps: |
    up
    eventually inside app wget -qO- http://web/
  outcome: one

name-from-hostname:
  compose:
    services:
      storage: {hostname: dbhost}
      app: {}
  steps: |
    up
    eventually inside app wget -qO- http://dbhost/
  outcome: dbhost

name-from-container-name:
  compose:
    services:
      storage: {hostname: one, container_name: cassandra}
      app: {}
  steps: |
    up
    eventually inside app wget -qO- http://cassandra/
  outcome: one

name-from-an-alias:
  compose:
    services:
      web:
        hostname: one
        networks: {default: {aliases: [api.internal]}}
      app: {}
  steps: |
    up
    eventually inside app wget -qO- http://api.internal/
  outcome: one

name-from-extra-hosts:
  compose:
    services:
      app: {hostname: one, extra_hosts: ["mirror:127.0.0.1"]}
  steps: |
    up
    eventually inside app wget -qO- http://mirror/
  outcome: one

name-from-a-link:
  compose:
    services:
      db: {}
      app: {links: ["db:database"]}
  steps: |
    up
    eventually inside app wget -qO /dev/null http://db/
    succeeds inside app wget -qO- http://database/
  outcome: "yes"

name-ignores-case:
  compose:
    services:
      web: {hostname: one}
      app: {}
  steps: |
    up
    eventually inside app wget -qO- http://WEB/
  outcome: one

name-stays-in-its-network:
  compose:
    services:
      proxy: {networks: [front]}
      app: {networks: [front, back]}
      db: {hostname: one, networks: [back]}
    networks: {front: {}, back: {}}
  steps: |
    up
    eventually inside app wget -qO- http://db/
    succeeds inside proxy timeout 5 wget -qO- http://db/
  outcome: |
    one
    no

name-gives-every-replica:
  compose:
    services:
      web: {deploy: {replicas: 3}}
      app: {}
  steps: |
    up
    has_three() { [ "$(inside app nslookup -type=a web | grep -c '^Address: ')" = 3 ]; }
    succeeds eventually has_three
  outcome: "yes"

name-of-itself-at-once:
  compose:
    services:
      app:
        command:
          - sh
          - -c
          - |
            httpd -p 80 -h /www
            wget -qO- http://app/health && note reached || note fails
            exec idle
  steps: |
    start
    eventually test -s journal
    head -n 1 journal
  outcome: reached

name-of-a-dependency-at-once:
  compose:
    services:
      db: {}
      app:
        command: [sh, -c, "nslookup -type=a db && note resolves || note fails; exec idle"]
        depends_on: [db]
  steps: |
    start
    eventually test -s journal
    head -n 1 journal
  outcome: resolves

name-of-a-shared-network-stack:
  compose:
    services:
      vpn: {command: [idle], hostname: one}
      web: {network_mode: "service:vpn"}
      app: {}
  steps: |
    up
    eventually inside app wget -qO- http://vpn/
  outcome: one

sidecar-is-updated-with-its-peer:
  compose:
    services:
      vpn: {command: [idle], hostname: "${TITLE:-one}"}
      web: {network_mode: "service:vpn", labels: {title: "${TITLE:-one}"}, volumes: [/state]}
      app: {}
  steps: |
    up
    define TITLE two
    up
    await_containers vpn 1
    eventually inside app timeout 5 wget -qO- http://vpn/
  outcome: two

listening-sidecar-is-updated-alone:
  compose:
    services:
      vpn: {command: [idle]}
      web: {network_mode: "service:vpn", environment: {TITLE: "${TITLE:-one}"}}
  steps: |
    up
    define TITLE two
    up
    await_containers web 1
    inside web sh -c 'echo $TITLE'
  outcome: two

address-survives-an-update:
  compose:
    services:
      web: {hostname: "${TITLE:-one}"}
      proxy: {depends_on: [web]}
  steps: |
    up
    lookup() { inside proxy nslookup -type=a web | grep -oP '^Address: \K.*'; }
    address=$(eventually lookup)
    define TITLE two
    up
    await_containers web 1
    eventually inside proxy timeout 5 wget -qO- "http://$address/"
  outcome: two

address-survives-a-crash:
  compose:
    services:
      web:
        hostname: one
        restart: always
        command: [sh, -c, "note start; serve & until rm /tmp/crash; do sleep 1; done; exit 1"]
      proxy: {depends_on: [web]}
  steps: |
    up
    lookup() { inside proxy nslookup -type=a web | grep -oP '^Address: \K.*'; }
    address=$(eventually lookup)
    inside web touch /tmp/crash
    await start 2
    eventually inside proxy timeout 5 wget -qO- "http://$address/"
  outcome: one
