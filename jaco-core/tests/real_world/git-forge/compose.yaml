# https://forge.example.org, clone over port 2222
services:
  forge:
    image: codeberg.example.org/anvil/anvil:7-rootless
    user: 1000:1000
    environment: {ANVIL__database__DB_TYPE: mysql, ANVIL__database__HOST: "db:3306", ANVIL__server__SSH_PORT: 2222}
    ports: [80:3000, 2222:2222]
    volumes: [./forge/data:/var/lib/anvil, ./forge/conf:/etc/anvil, /etc/timezone:/etc/timezone:ro]
    depends_on: {db: {condition: service_healthy}}
    restart: always
  db:
    image: mysql:8
    user: mysql
    command: [mysqld, --character-set-server=utf8mb4, --collation-server=utf8mb4_bin, --innodb-buffer-pool-size=256M]
    environment: {MYSQL_ROOT_PASSWORD: anvil, MYSQL_USER: anvil, MYSQL_PASSWORD: anvil, MYSQL_DATABASE: anvil}
    volumes: [./mysql:/var/lib/mysql]
    healthcheck: {test: [CMD, mysqladmin, ping, -h, localhost], start_period: 1m30s, interval: 20s}
    cap_add: [SYS_NICE]
    restart: always
