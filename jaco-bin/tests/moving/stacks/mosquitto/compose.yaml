services:
  app:
    image: ${REGISTRY}/mosquitto:debian
    restart: unless-stopped
    environment:
      RELEASE: ${RELEASE}
    volumes: [./config:/mosquitto/config]
