# Port 80 becomes a route, and the database folder a volume that stays on its node.
valid: true
ignored: [version]
routes: {street.example.org: "wiki:3000"}
services:
  wiki:
    image: quay.io/inkwell/wiki:4.2
    depends_on: {db: service_healthy}
    environment: 5
    mounts: {/srv/wiki/uploads: volume uploads}
  db:
    image: postgres:16-alpine
    networks: {_default: {aliases: [wiki-db]}}
    environment: {POSTGRES_DB: wiki, POSTGRES_USER: wiki, POSTGRES_PASSWORD: notsosecret}
    mounts: {/var/lib/postgresql/data: volume ./db}
    healthcheck: {test: [CMD-SHELL, pg_isready -U wiki], interval: 10s, timeout: 5s, retries: 5}
