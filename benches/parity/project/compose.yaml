# Merging, profiles, start order and logging.
services:
  first:
    extends: {file: base.yaml, service: base}
    image: ${IMAGE}
    environment: {LAYER: top}
    healthcheck: {test: [CMD, "true"], interval: 1s}
    logging:
      driver: json-file
      options: {max-size: 1m, max-file: "3"}

  second:
    image: ${IMAGE}
    depends_on:
      first: {condition: service_healthy}
    logging: {driver: local}

  third:
    image: ${IMAGE}
    depends_on: [second]
    logging: {driver: none}

  chosen:
    image: ${IMAGE}
    profiles: [parity]

  left-out:
    image: ${IMAGE}
    profiles: [other]
