# What is different on the real server.
services:
  app:
    image: linkpile/linkpile:1.0
    ports: !override
      - "127.0.0.1:8080:80"
    environment:
      DEBUG: !reset null
      PLUGINS: qr
      SEARCH: http://search:7700
    volumes:
      - links:/data
    extra_hosts: {printer: 192.0.2.8}
    depends_on: !reset []
    healthcheck:
      interval: 1m
    logging:
      driver: journald
  search:
    profiles: [search]
volumes:
  links:
