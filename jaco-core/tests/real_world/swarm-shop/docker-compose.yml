version: "3.8"

services:
  proxy:
    image: traefik:v2.11
    command: >
      --providers.docker
      --providers.docker.swarmmode
      --providers.docker.exposedbydefault=false
      --entrypoints.http.address=:80
      --entrypoints.https.address=:443
    ports:
      - {target: 80, published: 80, mode: host}
      - {target: 443, published: 443, mode: host}
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro"]
    networks: [public]
    deploy:
      placement:
        constraints: [node.role == manager]

  storefront:
    image: registry.example.org/shop/storefront:2024.11.2
    networks: [public, private]
    environment:
      API_URL: http://api:8000
    healthcheck:
      test: wget -qO- http://localhost:3000/healthz
      interval: 10s
    deploy:
      replicas: 6
      endpoint_mode: vip
      labels:
        - traefik.enable=true
        - traefik.http.routers.shop.rule=Host(`shop.example.org`) || Host(`www.shop.example.org`)
        - traefik.http.routers.shop.entrypoints=https
        - traefik.http.services.shop.loadbalancer.server.port=3000
      update_config:
        parallelism: 2
        delay: 10s
        order: start-first
        failure_action: rollback
        monitor: 30s
        max_failure_ratio: 0.2
      rollback_config: {parallelism: 0, order: stop-first}
      placement:
        max_replicas_per_node: 3
        preferences:
          - spread: node.labels.zone
        constraints:
          - node.platform.arch == x86_64
          - node.labels.tier!=storage

  api:
    image: registry.example.org/shop/api:2024.11.2
    networks: [private]
    secrets:
      - source: shop_db_password
        target: db_password
    configs:
      - source: api_settings
        target: /srv/settings.toml
    deploy:
      replicas: 3
      resources:
        limits: {cpus: "1", memory: 512M}
        reservations: {memory: 256M}
      restart_policy: {condition: on-failure, max_attempts: 5, delay: 3s}

  migrate:
    image: registry.example.org/shop/api:2024.11.2
    command: ./manage migrate --noinput
    networks: [private]
    secrets: [{source: shop_db_password, target: db_password}]
    deploy:
      mode: replicated-job
      replicas: 1
      restart_policy: {max_attempts: 1}

  db:
    image: mariadb:11
    networks:
      private:
        aliases: [mysql]
    secrets: [shop_db_password]
    environment:
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/shop_db_password
    volumes:
      - db-data:/var/lib/mysql
    deploy:
      placement:
        constraints:
          - "node.hostname == swarm-3"

networks:
  public:
    driver: overlay
    attachable: true
  private:
    driver: overlay
    driver_opts:
      encrypted: ""

volumes:
  db-data:

secrets:
  shop_db_password:
    external: true

configs:
  api_settings:
    external: true
    name: shop_api_settings_v4
