deployment: php
environment: .env
routes:
  - {domain: guests.test, service: nginx, port: 80, tls: off}
services:
  - {name: nginx, ports: []}
