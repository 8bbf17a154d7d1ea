deployment: Two_Shops
acme_email: webmaster
colour: blue
routes:
  - domain: flowers.example.org
    service: flowers
    port: 8080
    tls: off
  - domain: flowers.example.org
    service: checkout
    port: 8080
    path: /checkout
  - domain: bread.example.org
    service: bakery
    port: 3000
  - domain: bread.example.org
    service: printer
    port: 631
  - domain: bread
    service: bakery
    port: 3000
    path: orders?new
services:
  - name: flowers
    ports: ["443:8443"]
    placement: hosts
    hosts: [cellar, cellar]
    replicas: 3
    binds:
      ./catalogue: data
      ./prices.csv: data
  - name: bakery
    hosts: [attic]
    networks: [ovens]
    binds: {./catalogue: config}
  - name: bakery
    placement: hosts
  - name: butcher
    placement: anywhere
