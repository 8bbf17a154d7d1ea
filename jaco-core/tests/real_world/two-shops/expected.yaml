# Two shops in one `jaco.yaml`, written by hand and in a hurry.
valid: false
refused:
  - jaco.yaml:1 deployment: must be a DNS label of at most 40 characters
  - jaco.yaml:2 acme_email: must be an email address
  - jaco.yaml:3 colour: unknown key "colour"
  - jaco.yaml:9 route_tls_mixed routes[1]: 'has routes with tls: auto and with tls: off'
  - jaco.yaml:10 unknown_service routes[1].service: 'declared services: bakery, flowers, printer'
  - jaco.yaml:16 routes[3]: two routes have the domain "bread.example.org" and the path ""
  - jaco.yaml:17 routes[3].service: sets network_mode and so has no address
  - jaco.yaml:19 routes[4].domain: domain "bread" must be a fully qualified domain name
  - jaco.yaml:22 routes[4].path: must be empty, or start with / and contain no query or whitespace
  - jaco.yaml:25 reserved_port services.flowers.ports[0]: 80 and 443 are used by JACO's HTTP/S ingress
  - jaco.yaml:27 services[0].hosts: lists a host twice
  - jaco.yaml:28 replicas_exceed_pinned_hosts services[0].replicas: cannot place 3 replicas on 1 pinned hosts
  - jaco.yaml:33 services[1].hosts: 'which need placement: hosts'
  - jaco.yaml:34 unknown_network services[1].networks[0]: 'declared networks: none'
  - jaco.yaml:35 services: bind "./catalogue" is both config and data
  - jaco.yaml:36 services[2].name: service "bakery" has two entries
  - jaco.yaml:37 services[2].placement: uses placement=hosts; list its hosts
  - jaco.yaml:38 unknown_service services[3].name: service "butcher" is not declared
  - jaco.yaml:39 services[3].placement: must be one of spread, pack, hosts, global
  - compose.yaml:7 services.flowers.volumes[1]: only a folder can be data, not a file
  - compose.yaml:18 services.printer.security_opt: 'which needs the label jaco.io/allow-privileged: "true"'
