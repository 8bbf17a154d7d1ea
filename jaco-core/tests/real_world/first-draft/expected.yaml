# A first try, with everything that one can get wrong about a value.
valid: false
refused:
  - compose.yaml:2 services.my site: service name "my site" must be 1 to 63 letters
  - compose.yaml:4 services.my site.enviroment: unknown key "enviroment"
  - compose.yaml:5 services.my site.ports: must be a list
  - compose.yaml:7 services.my site.volumes[0]: is empty
  - compose.yaml:8 services.my site.volumes[1].type: is missing
  - compose.yaml:13 services.shop.environment: must be a mapping, or a list of KEY=value
  - compose.yaml:14 services.shop.command: has an unclosed quote
  - compose.yaml:15 services.shop.tty: must be a boolean
  - compose.yaml:16 services.shop.cpus: must be a number of at least 0
  - compose.yaml:17 services.shop.mem_limit: must be a size such as 64m or 1gb
  - compose.yaml:18 services.shop.pids_limit: must be an integer of at least -1
  - compose.yaml:19 services.shop.cpu_shares: must be an integer
  - compose.yaml:20 services.shop.stop_grace_period: must be a duration such as 10s or 1m30s
  - compose.yaml:22 services.shop.user: must be a string
  - compose.yaml:23 services.shop.group_add: must be a list
  - compose.yaml:25 services.shop.healthcheck.test: must begin with CMD, CMD-SHELL or NONE
  - compose.yaml:26 services.shop.healthcheck.retries: must be an integer from 0 to
  - compose.yaml:27 services.shop.extra_hosts[0]: must be HOST:ADDRESS
  - compose.yaml:28 services.shop.ulimits.nofile.hard: is missing
  - compose.yaml:30 services.shop.secrets[0].mode: must be permission bits such as 0440
  - compose.yaml:31 services.shop.mem_limit: appears twice in one mapping
  - compose.yaml:33 services.db: must be a mapping
