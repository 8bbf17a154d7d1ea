# What nginx-proxy is told becomes routes; the network that led to it is one of the cluster.
valid: true
ignored: [build, driver, expose, version]
routes:
  crm.example.org: app:8080
  www.crm.example.org: app:8080
  crm.example.org/api: api:9000
services:
  app:
    image: handshake-crm:local
    environment:
      APP_URL: https://crm.example.org
      VIRTUAL_HOST: crm.example.org,www.crm.example.org
      VIRTUAL_PORT: 8080
      LETSENCRYPT_HOST: crm.example.org,www.crm.example.org
      LETSENCRYPT_EMAIL: webmaster@street.example.org
      DB_HOST: mysql
      DB_PASSWORD: Ohrwurm-12
    mounts:
      /var/www/html/storage: volume app-storage
      /etc/nginx/conf.d/limits.conf: file, ro
    depends_on: {db: service_started}
    networks: {"@nginx-proxy": , backend: }
    links: {mysql: db}
  api:
    image: handshake-crm:local
    command: [php, artisan, "octane:start", --host=0.0.0.0, --port=9000]
    environment: 5
    networks: {"@nginx-proxy": , backend: }
  cron:
    update: {order: stop-first}
    rollback: {order: stop-first}
    image: handshake-crm:local
    entrypoint:
      - sh
      - -c
      - while true; do php artisan schedule:run --quiet || echo "no luck"; sleep 60; done
    networks: {backend: }
  db:
    image: mariadb:10.11
    command: [--transaction-isolation=READ-COMMITTED, --log-bin=binlog, --binlog-format=ROW]
    environment: 4
    mounts: {/var/lib/mysql: volume db}
    networks: {backend: {aliases: [mysql]}}
