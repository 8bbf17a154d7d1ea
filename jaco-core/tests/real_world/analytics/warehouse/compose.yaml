# Used by two other projects as well, so nothing about them in here.
services:
  warehouse:
    image: columnar/warehouse:24.3-alpine
    ulimits: {nofile: {soft: 262144, hard: 262144}, nproc: 65535}
    volumes:
      - events:/var/lib/warehouse
      - ./quiet.xml:/etc/warehouse/config.d/quiet.xml:ro
      - ./users.d:/etc/warehouse/users.d:ro
    healthcheck:
      test: ["CMD", "warehouse-client", "--query", "select 1"]
      start_period: 1m

volumes:
  events:
