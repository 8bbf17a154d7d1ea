# Two members of a cluster by anchor; configuration in the compose file itself.
valid: true
ignored: [driver_opts, enable_ipv6, ipam, priority]
networks: {bus: {internal: true, labels: {purpose: messages}}}
x-broker: &broker
  image: carrierpigeon/broker:3.13-management
  ulimits: {nofile: {soft: 65536, hard: 65536}}
  sysctls: {net.ipv4.tcp_keepalive_time: 60}
  healthcheck:
    test: [CMD, pigeonctl, node_health_check, -q]
    interval: 15s
    timeout: 10s
    start_period: 40s
  start_interval: 2s
  ipc: private
  stop_grace_period: 120s
  limits: {cpu: 2, memory: 1536m, memory_reservation: 1g, pids: 2000}
  reservations: {cpu: 0.5, memory: 1g}
  networks: {bus: }
x-files: &files
  /broker.conf: config
  /etc/carrierpigeon/definitions.json: "config 440 100:101"
  /run/secrets/tls_key: secret
services:
  broker-1:
    <<: *broker
    hostname: broker-1
    environment: {ERLANG_COOKIE: nom nom nom, NODENAME: pigeon@broker-1}
    mounts: {<<: *files, /var/lib/carrierpigeon: volume queue-1}
    ports: ["127.0.0.1:5672:5672 v2", "127.0.0.1:15672:15672"]
  broker-2:
    <<: *broker
    hostname: broker-2
    environment:
      ERLANG_COOKIE: nom nom nom
      NODENAME: pigeon@broker-2
      JOIN: pigeon@broker-1
    mounts: {<<: *files, /var/lib/carrierpigeon: volume queue-2}
    depends_on: {broker-1: service_healthy}
  bridge:
    image: carrierpigeon/mqtt-bridge:1
    networks: {_default: , bus: }
    ports: ["8883:8883", "8884:8884"]
    depends_on: {broker-1: service_healthy, broker-2: "service_healthy, if it exists"}
