deployment: django
environment: .env
routes:
  - {domain: gallery.test, service: nginx, port: 80, tls: off}
services:
  - {name: nginx, ports: []}
  # The uploads are on a host that stays.
  - {name: web, placement: hosts, hosts: [node-1]}
volumes:
  postgres: {standby: sync}
