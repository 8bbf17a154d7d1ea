services:
  blocks:
    image: ghcr.io/cubeworld/server:java21
    name: blocks
    attach: false
    tty: true
    stdin_open: true
    ports:
      - "25565:25565"
      - "19132:19132/udp"      # phones
      - "27015-27017:27015-27017/UDP"
      - target: 25575          # remote console, not from outside
        published: "25575"
        host_ip: "127.0.0.1"
        protocol: tcp
    environment:
      EULA: "TRUE"
      MEMORY: 4G
      MOTD: "Welcome to \u00a7aour\u00a7r server!"
      OPS: |
        anna
        jonas
      DIFFICULTY: hard
      VIEW_DISTANCE: 12
    volumes:
      - ./world:/data
    mem_limit: 5g
    stop_grace_period: 1m30s
    restart: unless-stopped

  map:
    image: ghcr.io/cubeworld/map:latest
    ports: ["8123:8100"]
    volumes:
      - ./world:/world:ro
      - rendered:/srv/map
    cpus: '.5'
    restart: unless-stopped

  voice:
    image: chatterbox/voice:v1.5
    ports:
      - 64738:64738
      - 64738:64738/udp
    volumes: [{type: volume, source: voice, target: /data, volume: {nocopy: true, subpath: server-1}}]
    user: ""
    restart: unless-stopped

volumes:
  rendered:
  voice:
