x-app: &app
  image: registry.gitlab.com/parley/parley:7.1.4
  restart: unless-stopped
  env_file: [parley.env]
  networks: [internal, edge]
  read_only: true
  tmpfs: /tmp
  security_opt:
    - no-new-privileges:true
  cap_drop: [ALL]
  logging: &logging
    driver: json-file
    options:
      max-size: "20m"
      max-file: "5"

services:
  traefik:
    image: traefik:v3.1
    command:
      - --providers.docker=true
      - --providers.docker.exposedbydefault=false
      - --entrypoints.web.address=:80
      - --entrypoints.websecure.address=:443
      - --certificatesresolvers.le.acme.email=it@street.example.org
      - --certificatesresolvers.le.acme.tlschallenge=true
      - --certificatesresolvers.le.acme.storage=/acme/acme.json
    ports:
      - "80:80"
      - "443:443"
      - "127.0.0.1:8088:8080"   # dashboard
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - acme:/acme
    networks: [edge]

  web:
    <<: *app
    command: parley serve
    depends_on:
      - postgres
      - valkey
    volumes:
      - files:/app/files
    labels:
      - "traefik.enable=true"
      - "traefik.docker.network=edge"
      - "traefik.http.routers.chat.rule=Host(`chat.example.org`)"
      - "traefik.http.routers.chat.entrypoints=websecure"
      - "traefik.http.routers.chat.tls.certresolver=le"
      - "traefik.http.services.chat.loadbalancer.server.port=4000"

  push:
    <<: *app
    command: ["parley", "push", "--workers", "2"]
    # websockets go to their own process
    labels:
      - "traefik.enable=true"
      - "traefik.http.routers.push.rule=Host(`chat.example.org`) && (PathPrefix(`/socket`) || Path(`/push`))"
      - "traefik.http.services.push.loadbalancer.server.port=4001"

  postgres:
    image: postgres:15.6
    restart: unless-stopped
    networks: [internal]
    env_file: [parley.env]
    logging: *logging
    volumes:
      - postgres:/var/lib/postgresql/data

  valkey:
    image: valkey/valkey:7.2
    restart: unless-stopped
    networks:
      internal:
        aliases: [redis]
    command: valkey-server --save "" --appendonly no

networks:
  internal:
    internal: true
  edge:
    name: edge

volumes:
  acme:
  files:
  postgres:
