# One service on the host's network, two that share the network of a tunnel.
valid: true
ignored: [version]
x-ids: &ids {PUID: 1000, PGID: 1000, TZ: Europe/Lisbon}
services:
  cinema:
    image: lscr.example.org/matinee/matinee:latest
    needs: host
    environment: *ids
    mounts:
      /config: bind /opt/appdata/cinema
      /data: bind /mnt/tank/media, ro
      /transcode: bind /dev/shm
    ports: ["7359:7359/udp", "8096:8096"]
    devices: ["/dev/dri/renderD128:/dev/dri/renderD128:rwm"]
    limits: {cpu_shares: 2048, cpuset: 0-3}
  dlna:
    image: lscr.example.org/matinee/upnp:2
    needs: host
    network_mode: host
    max_replicas_per_node: 1
    mounts: {/music: "bind /mnt/tank/media/music, ro"}
  tunnel:
    image: burrow/wireguard-client:v3
    needs: host
    cap_add: [net_admin]
    devices: ["/dev/net/tun:/dev/net/tun:rwm"]
    sysctls: {net.ipv4.conf.all.src_valid_mark: 1, net.ipv6.conf.all.disable_ipv6: 1}
    environment:
      WIREGUARD_PRIVATE_KEY: aW52ZW50ZWQgZm9yIHRoaXMgZmlsZSwgbm90IGEga2V5ISE=
      FIREWALL_INPUT_PORTS: 9091,9696
    ports: ["9091:9091", "9696:9696"]
  downloads:
    image: lscr.example.org/matinee/torrent:4.0.6
    needs: host
    network_mode: {service: tunnel}
    depends_on: {tunnel: service_healthy}
    environment: {<<: *ids, UMASK: "002"}
    mounts: {/config: volume ./downloads, /data/incoming: bind /mnt/tank/media/incoming}
  indexes:
    image: lscr.example.org/matinee/index:develop
    network_mode: {service: tunnel}
    environment: *ids
    mounts: {/config: volume ./indexes}
