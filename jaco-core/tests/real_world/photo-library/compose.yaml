name: photos

services:
  server:
    image: ghcr.io/shoebox-photos/server:${TAG:-latest}
    extends:
      file: accel.yml
      service: vaapi
    env_file: .env
    volumes:
      - ${PHOTOS:?say in .env where the photos are}:/photos
      - /etc/localtime:/etc/localtime:ro
    ports:
      - 2342:2342
    depends_on: [db, cache]
    restart: always
    healthcheck:
      disable: false

  faces:
    # for a graphics card: replace "none" by "nvidia"
    extends: {file: accel.yml, service: nvidia}
    image: ghcr.io/shoebox-photos/faces:${TAG:-latest}-cuda
    volumes:
      - models:/models
    env_file:
      - path: .env
      - path: ./faces.env
        required: false
    restart: always

  cache:
    image: docker.io/redis:7.2-alpine
    healthcheck:
      test: redis-cli ping || exit 1
    restart: always

  db:
    image: docker.io/postgres:15
    shm_size: 128mb
    environment:
      POSTGRES_PASSWORD: ${PG_PASSWORD}
      POSTGRES_USER: photos
      POSTGRES_INITDB_ARGS: '--data-checksums'
      TZ:
    volumes:
      - pgdata:/var/lib/postgresql/data
    restart: always

volumes:
  pgdata:
  models:
