# A file of 2016. Each old key is refused with what to write today.
valid: false
refused:
  - docker-compose.yml:7 legacy_compose_field services.forum.dockerfile: build.dockerfile
  - docker-compose.yml:8 legacy_compose_field services.forum.net: network_mode
  - docker-compose.yml:11 services.forum.volumes_from: use a named volume that both services mount
  - docker-compose.yml:12 legacy_compose_field services.forum.volume_driver: no direct equivalent
  - docker-compose.yml:13 services.forum.external_links: services find each other by name
  - docker-compose.yml:14 legacy_compose_field services.forum.log_driver: logging.driver
  - docker-compose.yml:15 legacy_compose_field services.forum.log_opt: logging.options
  - docker-compose.yml:17 services.forum.mac_address: JACO assigns addresses
