# Agents run once on every node; configuration and the secret travel with the deployment.
valid: true
routes: {street.example.org: "dashboards:3000"}
services:
  metrics:
    image: prom/prometheus:v2.53.1
    user: "65534:65534"
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=30d
      - --web.enable-lifecycle
    mounts: {/etc/prometheus: "folder of 2, ro", /prometheus: volume metrics-data}
    extra_hosts: ["host.docker.internal:host-gateway"]
    ports: ["127.0.0.1:9090:9090"]
    stop_grace_period: 60s
  dashboards:
    image: docker.io/gauge-boards/gauge-boards:11.1
    user: 472
    depends_on: {metrics: service_started}
    environment: {GB_ADMIN_PASSWORD__FILE: /run/secrets/admin, GB_INSTALL_PLUGINS: ""}
    mounts:
      /run/secrets/admin: secret
      /var/lib/gauge-boards: volume boards
      /etc/gauge-boards/provisioning: folder of 1, ro
    ports: ["3000:3000"]
  node-agent:
    image: quay.io/hostwatch/node-agent:1.8.2
    command: [--path.rootfs=/host, --no-collector.wifi]
    needs: privileged # all of the host's files
    placement: global
    max_replicas_per_node: 1
    network_mode: host
    pid: host
    uts: host
    mounts: {/host: "bind / rslave, ro"}
  container-agent:
    restart: {condition: on_failure}
    image: gcr.io/boxwatch/boxwatch:v0.49.1
    needs: privileged
    placement: global
    privileged: true
    cgroup: host
    devices: ["/dev/kmsg:/dev/kmsg:rwm"]
    limits: {cpu: 0.3, memory: 256m}
    mounts:
      /host/sys: bind /sys, ro
      /host/run: bind /run, ro
      /host/images: bind /var/lib/docker, ro
