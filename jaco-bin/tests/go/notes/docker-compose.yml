# Uses the features of the Go version's sample stacks, with the images of the test cluster.
x-server: &server
  image: ${REGISTRY:?}/web:1
  networks: [back]
  healthcheck: {test: [CMD, test, -e, /www/index.html], interval: 1s, retries: 30}
  deploy:
    resources:
      limits: {cpus: "0.50", memory: 64M}

services:
  store:
    <<: *server
    volumes: ["rows:/www/rows"]
  archive:
    <<: *server
    volumes: ["shelf:/www/shelf"]
  site:
    <<: *server
    build: ../site
    depends_on: [store]
    environment: {EDITION: "${EDITION:-first}"}
    logging: {driver: json-file, options: {tag: "notes/{{.Name}}", max-size: 1m}}
  agent:
    image: ${REGISTRY}/sleep:1
    command: [sh, -c, "echo watching $$(hostname); exec sh /start"]
    volumes: ["/usr/share:/host:ro"]
    networks: [back]

networks:
  back: {}

volumes:
  rows: {}
  shelf: {name: shared-shelf}
