version: '3.1'

# the small server has 4 cores and 8 GB, so nobody gets everything
x-half: &half
  mem_limit: 2g
  mem_reservation: 512m
  cpus: 1.5
  pids_limit: 500
  restart: on-failure

services:
  ledger:
    <<: *half
    image: tallyman/erp:24.10
    platform: linux/x86_64
    user: root
    entrypoint: /usr/bin/tallyman
    command: ["serve", "--workers=4", "--only-db=^prod$$", "--log", info]
    depends_on:
      - firebird
    ports:
      - "8069:8069"
      - "8072:8072"   # live updates
    tty: true
    environment:
      - DB=firebird:3050
      - DB_PASSWORD_FILE=/run/secrets/db_password
    volumes:
      - documents:/var/tallyman/documents
      - ./settings:/etc/tallyman
      - ./reports:/opt/tallyman/reports:ro
    secrets:
      - db_password

  firebird:
    <<: *half
    mem_limit: 1g        # wins over the block above
    image: tallyman/firebird:5
    environment:
      - PASSWORD_FILE=/run/secrets/db_password
    volumes:
      - db:/firebird/data
    secrets:
      - source: db_password
        uid: "999"
        gid: "999"
        mode: 0400

  # the host's crontab runs this every night
  backup:
    image: tallyman/firebird:5
    profiles: ["backup"]
    command: sh -c 'gbak -b firebird:prod /backup/$$(date +%F).fbk'
    volumes:
      - ./backup:/backup

volumes:
  documents:
  db:

secrets:
  db_password:
    file: db_password
