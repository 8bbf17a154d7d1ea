version: "2.4"

services:

###################################################################
# watching
###################################################################
  cinema:
    image: lscr.example.org/matinee/matinee:latest
    container_name: cinema
    environment: [PUID, PGID, TZ]
    volumes:
      - /opt/appdata/cinema:/config
      - $MEDIA:/data:ro
      - /dev/shm:/transcode
    ports:
      - 8096:8096
      - 7359:7359/udp # finds it in the living room
    devices:
      - /dev/dri/renderD128:/dev/dri/renderD128
    cpu_shares: 2048
    cpuset: 0-3
    restart: unless-stopped

  # speakers and TVs look for this one, so it has to sit in the LAN
  dlna:
    image: lscr.example.org/matinee/upnp:2
    container_name: dlna
    network_mode: host
    volumes:
      - $MEDIA/music:/music:ro
    restart: unless-stopped

###################################################################
# fetching -- only ever through the tunnel
###################################################################
  tunnel:
    image: burrow/wireguard-client:v3
    container_name: tunnel
    cap_add:
      - net_admin
    devices:
      - /dev/net/tun:/dev/net/tun
    sysctls:
      - net.ipv4.conf.all.src_valid_mark=1
      - net.ipv6.conf.all.disable_ipv6=1
    environment:
      - WIREGUARD_PRIVATE_KEY=${WG_KEY}
      - FIREWALL_INPUT_PORTS=9091,9696
    ports:
      - 9091:9091 # downloads
      - 9696:9696 # indexes
    restart: unless-stopped

  downloads:
    image: lscr.example.org/matinee/torrent:4.0.6
    container_name: downloads
    network_mode: "service:tunnel"
    depends_on:
      tunnel:
        condition: service_healthy
    environment: [PUID, PGID, TZ, UMASK=002]
    volumes:
      - ./downloads:/config
      - ${MEDIA}/incoming:/data/incoming
    restart: unless-stopped

  indexes:
    image: lscr.example.org/matinee/index:develop
    container_name: indexes
    network_mode: service:tunnel
    environment: [PUID, PGID, TZ]
    volumes: [ "./indexes:/config" ]
    restart: unless-stopped
