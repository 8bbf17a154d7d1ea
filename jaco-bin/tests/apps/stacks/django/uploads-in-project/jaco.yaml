deployment: django
environment: .env
routes:
  - {domain: gallery.test, service: nginx, port: 80, tls: off}
services:
  - {name: nginx, ports: []}
  - {name: report, schedule: "* * * * *"}
