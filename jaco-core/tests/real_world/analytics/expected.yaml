# Made of three projects by `include`; a job prepares the database.
valid: true
services:
  setup:
    restart: {condition: never}
    image: crowsnest/analytics:v3.0
    kind: job
    command: [crowsnest, prepare, --wait, 60 s]
    environment: &env {SECRET: 'pa$$word"quoted"', WAREHOUSE: "http://warehouse:8123/events"}
    depends_on: {warehouse: service_healthy}
  app:
    image: crowsnest/analytics:v3.0
    platform: linux/amd64
    constraints: [node.platform.arch == amd64]
    environment: *env
    ports: ["8000:8000"]
    depends_on: {setup: service_completed_successfully, warehouse: service_healthy}
  warehouse:
    image: columnar/warehouse:24.3-alpine
    ulimits: {nofile: {soft: 262144, hard: 262144}, nproc: {soft: 65535, hard: 65535}}
    mounts:
      /var/lib/warehouse: volume events
      /etc/warehouse/config.d/quiet.xml: file, ro
      /etc/warehouse/users.d: folder of 1, ro
    healthcheck:
      test: [CMD, warehouse-client, --query, select 1]
      start_period: 60s
  tracker:
    image: crowsnest/tracker:1.9
    environment: {SAMPLE_RATE: "0.25", SITES: "a.example.org,b.example.org", MAX_BODY: 16k}
    ports: ["8001:80"]
    mounts: {/srv/scripts: "folder of 1, ro"}
    replicas: 2
