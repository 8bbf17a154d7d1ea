version: "2"

# !! works on the old server, do not touch !!
services:
  forum:
    image: agora/forum:2.8
    dockerfile: Dockerfile.forum
    net: bridge
    ports: ["8080:80"]
    links: [mysql]
    volumes_from: [attachments]
    volume_driver: flocker
    external_links: [ldap_1:ldap]
    log_driver: syslog
    log_opt:
      syslog-facility: local3
    mac_address: 02:42:ac:11:65:43
    scale: 2
    restart: always

  mysql:
    image: mysql:5.6
    cpu_quota: 50000
    cpu_period: 100000
    cpu_count: 2
    cpu_percent: 50
    mem_limit: 1g
    memswap_limit: 2g
    mem_swappiness: 0
    oom_kill_disable: true

  attachments:
    image: busybox
    volumes: [/var/lib/forum/attachments]
    command: "true"
