# The labels for Traefik become routes, so Traefik itself has only its dashboard left.
valid: true
ignored: [name]
routes:
  # The route to `web` is commented out, because it would also get the requests for /push.
  chat.example.org/socket: push:4001
networks: {internal: {internal: true}}
x-app: &app
  image: registry.gitlab.com/parley/parley:7.1.4
  environment: &environment
    POSTGRES_USER: parley
    POSTGRES_PASSWORD: a long one, with spaces
    DATABASE_URL: postgres://parley@postgres/parley
    REDIS_URL: redis://redis:6379/0
    SECRET_KEY_BASE: c0ffee
  read_only: true
  security_opt: ["no-new-privileges:true"]
  cap_drop: [ALL]
  logging: &logging {driver: json-file, options: {max-size: 20m, max-file: 5}}
  networks: {edge: , internal: }
services:
  traefik:
    image: traefik:v3.1
    needs: privileged # the engine's socket
    command:
      - --providers.docker=true
      - --providers.docker.exposedbydefault=false
      - --entrypoints.web.address=:80
      - --entrypoints.websecure.address=:443
      - --certificatesresolvers.le.acme.email=it@street.example.org
      - --certificatesresolvers.le.acme.tlschallenge=true
      - --certificatesresolvers.le.acme.storage=/acme/acme.json
    ports: ["127.0.0.1:8088:8080"]
    mounts: {/var/run/docker.sock: "bind /var/run/docker.sock, ro", /acme: volume acme}
    networks: {edge: }
  web:
    <<: *app
    command: [parley, serve]
    labels: 6
    mounts: {/app/files: volume files, /tmp: tmpfs}
    depends_on: {postgres: service_started, valkey: service_started}
  push:
    <<: *app
    command: [parley, push, --workers, 2]
    labels: 3
    mounts: {/tmp: tmpfs}
  postgres:
    image: postgres:15.6
    environment: *environment
    logging: *logging
    mounts: {/var/lib/postgresql/data: volume postgres}
    networks: {internal: }
  valkey:
    image: valkey/valkey:7.2
    command: [valkey-server, --save, "", --appendonly, "no"]
    networks: {internal: {aliases: [redis]}}
