services:
  broker-1: &broker
    image: carrierpigeon/broker:3.13-management
    hostname: broker-1
    networks: [bus]
    environment: &env
      ERLANG_COOKIE: "nom nom nom"
      NODENAME: pigeon@broker-1
    configs:
      - broker.conf
      - source: definitions
        target: /etc/carrierpigeon/definitions.json
        mode: 0440
        uid: '100'
        gid: '101'
    secrets:
      - tls_key
    volumes:
      - queue-1:/var/lib/carrierpigeon
    ports:
      - name: amqp
        target: 5672
        published: "5672"
        protocol: tcp
        app_protocol: amqp
        x-jaco-proxy-protocol: v2
      - target: 15672
        host_ip: 127.0.0.1
        published: 15672
    ulimits:
      nofile: 65536
    sysctls:
      net.ipv4.tcp_keepalive_time: 60
    healthcheck:
      test: [CMD, pigeonctl, node_health_check, -q]
      interval: 15s
      timeout: 10s
      start_period: 40s
      start_interval: 2s
    ipc: private
    stop_grace_period: 2m
    deploy:
      resources:
        limits:
          cpus: "2"
          memory: 1.5G
          pids: 2000
        reservations:
          cpus: "0.5"
          memory: 1G

  broker-2:
    <<: *broker
    hostname: broker-2
    environment:
      <<: *env
      NODENAME: pigeon@broker-2
      JOIN: pigeon@broker-1
    volumes: [queue-2:/var/lib/carrierpigeon]
    ports: []
    depends_on:
      broker-1: {condition: service_healthy}

  # a bare port says only what is inside
  bridge:
    image: carrierpigeon/mqtt-bridge:1
    depends_on:
      broker-1:
        condition: service_healthy
      broker-2:
        condition: service_healthy
        required: false
    networks:
      bus: {priority: 1000}
      default: {}
    ports:
      - "1883"
      - 8883-8884:8883-8884

networks:
  bus:
    internal: true
    labels: {purpose: messages}
    driver_opts: {com.docker.network.driver.mtu: 1400}
    enable_ipv6: false
    ipam:
      config: [{subnet: 172.28.0.0/16}]

volumes: {queue-1: , queue-2: }

configs:
  broker.conf:
    content: |
      listeners.tcp.default = 5672
      vm_memory_high_watermark.relative = 0.6
      management.load_definitions = /etc/carrierpigeon/definitions.json
      log.console.level = ${LOG_LEVEL:-warning}
  definitions:
    file: ./definitions.json

secrets:
  tls_key:
    environment: BROKER_TLS_KEY
