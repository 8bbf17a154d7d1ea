# A DNS server for the house: some of its ports belong to the node.
valid: false
refused:
  - jaco.yaml:14 services.sinkhole.ports[2]: is an address of one host
  - jaco.yaml:14 services.sinkhole.ports[3]: must be tcp or udp
  - jaco.yaml:14 reserved_port services.sinkhole.ports[5]: 22 is used by the host's SSH server
  - compose.yml:13 unknown_network services.sinkhole.networks.dmz: 'declared networks: guests wifi, iot, lan, old'
  - compose.yml:19 reserved_port services.vpn.ports[0]: 51820 is used by the mesh
  - compose.yml:20 reserved_port services.vpn.ports[1]: reserved host port 7000
  - compose.yml:20 reserved_port services.vpn.ports[1]: reserved host port 7001
  - compose.yml:21 services.vpn.ports[2]: differ in length
  - compose.yml:23 services.vpn.ports[4].published: must be a port, or a range of ports
  - compose.yml:24 port_conflict services.vpn.ports[5]: service "sinkhole" already publishes
  - compose.yml:25 services.vpn.ports[6].x-jaco-proxy-protocol: the PROXY protocol is supported only for TCP ports
  - compose.yml:26 services.vpn.networks[1]: is listed twice
  - compose.yml:30 services.dhcp.network_mode: sets both network_mode and networks
  - compose.yml:36 services.stats.network_mode: omit it, or use none, host or service:<name>
  - compose.yml:37 services.stats.networks.lan: must be a mapping or null
  - compose.yml:41 networks.lan: JACO has no macvlan networks
  - compose.yml:43 networks.guests wifi: network name "guests wifi" must be
  - compose.yml:46 networks.iot.name: the name of a network created with `jaco network create`
