deployment: prometheus
environment: .env
routes:
  - {domain: metrics.test, service: prometheus, port: 9090, tls: off}
services:
  - {name: prometheus, ports: []}
