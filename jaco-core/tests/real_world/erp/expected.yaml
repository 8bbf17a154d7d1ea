# Limits by anchor, a password file with an owner, reports and a font beside the compose file.
valid: true
ignored: [version]
services:
  ledger:
    restart: {condition: on_failure}
    image: tallyman/erp:24.10
    platform: linux/x86_64
    constraints: [node.platform.arch == amd64]
    user: root
    entrypoint: [/usr/bin/tallyman]
    command: [serve, --workers=4, --only-db=^prod$, --log, info]
    depends_on: {firebird: service_started}
    ports: ["8069:8069", "8072:8072"]
    tty: true
    environment: 2
    limits: {cpu: 1.5, memory: 2g, memory_reservation: 512m, pids: 500}
    reservations: {memory: 512m}
    mounts:
      /var/tallyman/documents: volume documents
      /etc/tallyman: folder of 1
      /opt/tallyman/reports: folder of 2, ro
      /run/secrets/db_password: secret
  firebird:
    restart: {condition: on_failure}
    image: tallyman/firebird:5
    environment: 1
    limits: {cpu: 1.5, memory: 1g, memory_reservation: 512m, pids: 500}
    reservations: {memory: 512m}
    mounts:
      /firebird/data: volume db
      /run/secrets/db_password: "secret 400 999:999"
