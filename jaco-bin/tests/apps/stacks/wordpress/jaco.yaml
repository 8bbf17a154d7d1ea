deployment: wordpress
environment: .env
routes:
  - {domain: blog.test, service: wordpress, port: 80, tls: off}
services:
  - {name: wordpress, ports: [], volumes: shared}
