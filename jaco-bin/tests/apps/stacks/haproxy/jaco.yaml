deployment: haproxy
environment: .env
routes:
  - {domain: votes.test, service: haproxy, port: 8080, tls: off}
services:
  - {name: haproxy, ports: []}
