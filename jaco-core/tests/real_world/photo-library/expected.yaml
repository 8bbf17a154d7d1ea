# Variables from .env, a base service from another file, a graphics card.
valid: true
ignored: [name]
routes: {street.example.org: "server:2342"}
services:
  server:
    image: ghcr.io/shoebox-photos/server:2.3
    needs: host # two folders of the node, and its video device
    environment:
      PG_PASSWORD: kodak$chrome
      PHOTOS: /srv/photos
      TAG: "2.3"
      TRANSCODE_BACKEND: vaapi
      TZ: Europe/Vienna
    devices: ["/dev/dri:/dev/dri:rwm"]
    group_add: [44, 105]
    mounts: {/photos: bind /srv/photos, /etc/localtime: "bind /etc/localtime, ro"}
    ports: ["2342:2342"]
    depends_on: {db: service_started, cache: service_started}
    healthcheck: # whatever the image has
  faces:
    image: ghcr.io/shoebox-photos/faces:2.3-cuda
    environment: 5 # .env and the base; there is no faces.env
    gpus: [{driver: nvidia, count: 1, capabilities: [gpu, video]}]
    mounts: {/models: volume models}
  cache:
    image: docker.io/redis:7.2-alpine
    healthcheck: {test: [CMD-SHELL, redis-cli ping || exit 1]}
  db:
    image: docker.io/postgres:15
    shm_size: 128m
    environment:
      POSTGRES_PASSWORD: kodak$chrome
      POSTGRES_USER: photos
      POSTGRES_INITDB_ARGS: --data-checksums
      TZ: Europe/Vienna # a key without a value takes that of .env
    mounts: {/var/lib/postgresql/data: volume pgdata}
