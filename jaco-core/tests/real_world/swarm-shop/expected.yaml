# A Swarm stack: labels for Traefik under `deploy`, secrets and configs of the cluster.
valid: true
ignored: [attachable, driver, driver_opts, endpoint_mode, labels, version]
notices:
  - services.proxy.deploy.placement.constraints[0]: every node is a manager
routes: {shop.example.org: "storefront:3000", www.shop.example.org: "storefront:3000"}
services:
  proxy:
    restart: {condition: on_failure}
    image: traefik:v2.11
    needs: privileged
    command:
      - --providers.docker
      - --providers.docker.swarmmode
      - --providers.docker.exposedbydefault=false
      - --entrypoints.http.address=:80
      - --entrypoints.https.address=:443
    mounts: {/var/run/docker.sock: "bind /var/run/docker.sock, ro"}
    networks: {public: }
  storefront:
    image: registry.example.org/shop/storefront:2024.11.2
    environment: 1
    healthcheck:
      test: [CMD-SHELL, "wget -qO- http://localhost:3000/healthz"]
      interval: 10s
    networks: {private: , public: }
    replicas: 6
    update: {parallelism: 2, delay: 10s, order: start-first, monitor: 30s, max_failure_ratio: 0.2}
    rollback: {parallelism: 4294967295, order: stop-first} # zero is all at once
    max_replicas_per_node: 3
    spread_over: [zone]
    constraints: [node.platform.arch == amd64, node.labels.tier != storage]
  api:
    image: registry.example.org/shop/api:2024.11.2
    replicas: 3
    restart: {condition: on_failure, max_attempts: 5, delay: 3s}
    limits: {cpu: 1, memory: 512m, memory_reservation: 256m}
    reservations: {memory: 256m}
    mounts:
      /run/secrets/db_password: secret shop_db_password of the cluster
      /srv/settings.toml: config shop_api_settings_v4 of the cluster
    networks: {private: }
  migrate:
    image: registry.example.org/shop/api:2024.11.2
    kind: job
    command: [./manage, migrate, --noinput]
    restart: {max_attempts: 1}
    mounts: {/run/secrets/db_password: secret shop_db_password of the cluster}
    networks: {private: }
  db:
    restart: {condition: on_failure}
    image: mariadb:11
    environment: 1
    mounts:
      /run/secrets/shop_db_password: secret shop_db_password of the cluster
      /var/lib/mysql: volume db-data
    constraints: [node.hostname == swarm-3]
    networks: {private: {aliases: [mysql]}}
