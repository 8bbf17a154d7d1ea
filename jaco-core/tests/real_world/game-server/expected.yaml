# Ports of both protocols, ranges, a console on the loopback.
valid: true
ignored: [attach, name]
services:
  blocks:
    image: ghcr.io/cubeworld/server:java21
    tty: true
    stdin_open: true
    ports:
      - 19132:19132/udp
      - 25565:25565
      - 127.0.0.1:25575:25575
      - 27015:27015/udp
      - 27016:27016/udp
      - 27017:27017/udp
    environment:
      EULA: "TRUE"
      MEMORY: 4G
      MOTD: Welcome to §aour§r server!
      OPS: "anna\njonas\n"
      DIFFICULTY: hard
      VIEW_DISTANCE: 12
    mounts: {/data: volume ./world}
    limits: {memory: 5g}
    stop_grace_period: 90s
  map:
    image: ghcr.io/cubeworld/map:latest
    ports: ["8123:8100"]
    mounts: {/world: "volume ./world, ro", /srv/map: volume rendered}
    limits: {cpu: 0.5}
  voice:
    image: chatterbox/voice:v1.5
    ports: ["64738:64738", "64738:64738/udp"]
    mounts: {/data: "volume voice, nocopy, only server-1"}
