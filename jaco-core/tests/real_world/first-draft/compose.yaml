services:
  my site:
    image: nginx
    enviroment: {LANG: de}
    ports: 8080:80
    volumes:
      - "   "
      - {source: web, target: /www}

  # the shop itself
  shop:
    image: tillroll/shop
    environment: DEBUG
    command: "serve --title 'Anna's shop'"
    tty: maybe
    cpus: two
    mem_limit: lots
    pids_limit: -7
    cpu_shares: 1.5
    stop_grace_period: 10
    pull_policy: daily
    user: [www-data]
    group_add: www-data
    healthcheck:
      test: ["curl", "-f", "http://localhost"]
      retries: -1
    extra_hosts: [printer]
    ulimits: {nofile: {soft: 1024}}
    secrets:
      - {source: key, mode: rw-------}
    mem_limit: 1g

  db:
secrets:
  key: {file: shop.key}
