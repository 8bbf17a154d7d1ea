# Team wiki. First login is admin / changeme -- change it!
version: "3.7"

services:
  wiki:
    image: quay.io/inkwell/wiki:4.2
    container_name: wiki
    restart: unless-stopped
    depends_on:
      db:
        condition: service_healthy
    ports:
      - "80:3000"
    environment:
      DB_HOST: db
      DB_PORT: 5432
      DB_USER: wiki
      DB_PASS: notsosecret
      SITE_TITLE: "Team wiki: how we do things here"
    volumes:
      - uploads:/srv/wiki/uploads

  db:
    image: postgres:16-alpine
    container_name: wiki-db
    restart: unless-stopped
    environment:
      - POSTGRES_DB=wiki
      - POSTGRES_USER=wiki
      - POSTGRES_PASSWORD=notsosecret
    volumes:
      - ./db:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD-SHELL", "pg_isready -U wiki"]
      interval: 10s
      timeout: 5s
      retries: 5

volumes:
  uploads:
