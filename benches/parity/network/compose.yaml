# Networks and name resolution.
services:
  web:
    image: ${IMAGE}
    networks:
      back:
        aliases: [interface]
      front:
    ports:
      - "18080:80"
      - "53"
      - {target: 90, published: 18090, protocol: tcp}
    dns: [192.0.2.53]
    dns_search: [parity.example, example.org]
    dns_opt: ["ndots:2", "timeout:3"]
    extra_hosts:
      - "printer.example:192.0.2.9"
      - "archive.example:192.0.2.8"

  usual:
    image: ${IMAGE}
    dns: 192.0.2.54
    dns_search: parity.example

  alone:
    image: ${IMAGE}
    network_mode: none

  beside:
    image: ${IMAGE}
    network_mode: service:usual

networks:
  front:
  back:
    internal: true
