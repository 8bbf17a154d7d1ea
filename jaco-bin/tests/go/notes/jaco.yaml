deployment: notes
environment: .env
services:
  - {name: store, replicas: 1, networks: [back]}
  - {name: archive, replicas: 1, placement: hosts, hosts: [node-1], networks: [back]}
  - {name: site, replicas: 2, placement: pack, networks: [back]}
  - {name: agent, placement: global, networks: [back]}
routes:
  - {domain: notes.test, service: site, port: 80, tls: off}
  - {domain: notes.test, path: /store, strip_path: true, service: store, port: 80, tls: off}
  - {domain: archive.test, service: archive, port: 80, tls: off}
