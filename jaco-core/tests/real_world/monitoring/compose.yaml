# Metrics, logs and an agent on every machine.
services:
  metrics:
    image: prom/prometheus:v2.53.1
    user: "65534:65534"
    command:
      - '--config.file=/etc/prometheus/prometheus.yml'
      - '--storage.tsdb.path=/prometheus'
      - '--storage.tsdb.retention.time=30d'
      - '--web.enable-lifecycle'
    volumes:
      - ./prom:/etc/prometheus:ro
      - metrics-data:/prometheus
    extra_hosts:
      - "host.docker.internal:host-gateway"
    ports:
      - 127.0.0.1:9090:9090
    stop_grace_period: 1m

  dashboards:
    image: docker.io/gauge-boards/gauge-boards:11.1
    user: '472'
    depends_on: [metrics]
    environment:
      - GB_ADMIN_PASSWORD__FILE=/run/secrets/admin
      - GB_INSTALL_PLUGINS=
    secrets: [admin]
    volumes:
      - type: volume
        source: boards
        target: /var/lib/gauge-boards
      - type: bind
        source: ./dashboards
        target: /etc/gauge-boards/provisioning
        read_only: true
    ports:
      - 3000:3000

  node-agent:
    image: quay.io/hostwatch/node-agent:1.8.2
    command: --path.rootfs=/host --no-collector.wifi
    pid: host
    uts: host
    network_mode: host
    restart: unless-stopped
    volumes:
      - /:/host:ro,rslave
    deploy:
      mode: global

  container-agent:
    image: gcr.io/boxwatch/boxwatch:v0.49.1
    privileged: true
    cgroup: host
    devices:
      - /dev/kmsg
    volumes:
      - /sys:/host/sys:ro
      - /run/:/host/run:ro
      - /var/lib/docker/:/host/images/:ro
    deploy:
      mode: global
      resources:
        limits: { cpus: '0.30', memory: 256M }

secrets:
  admin:
    file: ./admin-password.txt

volumes:
  metrics-data: {}
  boards: {}
