services:
  files:
    image: attic/files:29
    read_only: true
    volumes:
      - files:/data
      - ~/Documents:/documents
      - /srv/a:/srv/a:rw:z
      - /srv/b:/srv/b:rx
      - /srv/c:srv/c
      - ./attic.conf:/etc/attic.conf
      - ./disk.img:/disk.img
      - music:/music
    tmpfs: [/music]
    secrets: [admin, token]
    configs: [motd, banner]

  sync:
    image: attic/sync:29
    volumes:
      - {type: tmpfs, source: music, target: /t}
      - {type: bind, target: /b}
      - {type: npipe, source: /p, target: /p}
      - {type: bind, source: /q, target: /q, bind: {propagation: both}}
      - ./state/db:/state/db
      - ./state_db:/state/old
    secrets: [admin, api, both, none]
    configs: [folder]

volumes:
  music:
  über:

secrets:
  admin: {file: ./admin.txt}
  api: {environment: ATTIC_API_KEY}
  both: {external: true, file: ./attic.conf}
  none: {name: nothing}

configs:
  motd: {content: "Welcome"}
  folder: {file: ./conf.d}
