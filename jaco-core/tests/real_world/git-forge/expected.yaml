# All in flow style. Port 22 of the host stays with its SSH server.
valid: true
routes: {street.example.org: "forge:3000"}
services:
  forge:
    image: codeberg.example.org/anvil/anvil:7-rootless
    needs: host
    user: "1000:1000"
    environment:
      ANVIL__database__DB_TYPE: mysql
      ANVIL__database__HOST: db:3306
      ANVIL__server__SSH_PORT: 2222
    ports: ["2222:2222"]
    mounts:
      /var/lib/anvil: volume ./forge/data
      /etc/anvil: volume ./forge/conf
      /etc/timezone: bind /etc/timezone, ro
    depends_on: {db: service_healthy}
  db:
    image: mysql:8
    needs: host # SYS_NICE
    user: mysql
    command:
      - mysqld
      - --character-set-server=utf8mb4
      - --collation-server=utf8mb4_bin
      - --innodb-buffer-pool-size=256M
    environment: 4
    mounts: {/var/lib/mysql: volume ./mysql}
    healthcheck: {test: [CMD, mysqladmin, ping, -h, localhost], start_period: 90s, interval: 20s}
    cap_add: [SYS_NICE]
