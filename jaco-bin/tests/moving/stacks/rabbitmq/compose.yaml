# RabbitMQ names its database after the host name, which this file leaves to Docker.
services:
  app:
    image: ${REGISTRY}/rabbitmq:debian
    restart: unless-stopped
    environment:
      RELEASE: ${RELEASE}
    ports: ["${PORT}:61613"]
    volumes: [data:/var/lib/rabbitmq]
volumes:
  data:
