services:
  sinkhole:
    image: sinkhole/dns:2024.07
    ports:
      - "53:53/tcp"
      - "53:53/udp"
      - "192.168.178.2:8053:80"
      - "853:853/quic"
      - "67:67/udp"
      - "22:22"
    networks:
      lan: {ipv4_address: 192.168.178.53}
      dmz:
    cap_add: [NET_ADMIN]

  vpn:
    image: burrow/wireguard-server:1
    ports:
      - 51820:51820/udp
      - 6999-7001:6999-7001
      - 5000-5002:5000-5001
      - "0:5000"
      - {target: 5001, published: any}
      - {target: 67, published: 67, protocol: udp}
      - {target: 9, published: 9, protocol: udp, x-jaco-proxy-protocol: v2}
    networks: [lan, lan]

  dhcp:
    image: sinkhole/dhcp:1
    network_mode: host
    networks: {lan: }
    ports: ["547:547/udp"]

  stats:
    image: sinkhole/stats:1
    network_mode: "container:sinkhole"
    networks: {lan: 192.168.178.1}

networks:
  lan:
    driver: macvlan
    driver_opts: {parent: eth0}
  guests wifi: {}
  iot:
    external: true
    name: iot/main
  old:
    external: {name: bridge_old}
