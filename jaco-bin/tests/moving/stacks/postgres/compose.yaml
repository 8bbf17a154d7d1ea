services:
  app:
    image: ${REGISTRY}/postgres:debian
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: secret
    ports: ["${PORT}:5432"]
    volumes: [data:/var/lib/postgresql/data]
volumes:
  data:
