# What a colleague left behind: files that are broken, missing or include each other.
valid: false
refused:
  - base.yaml:6 services.worker.extends: service "app" extends itself (cycle)
  - compose.yaml:8 include[5]: 'load compose file missing.yaml: no such file or directory'
  - compose.yaml:9 include[6]: 'load compose file canteen.yaml: invalid UTF-8'
  - compose.yaml:10 include[7]: 'load environment file prod.env: no such file or directory'
  - compose.yaml:14 services.portal.image: 'required variable VERSION is missing a value: which one?'
  - compose.yaml:16 services.portal.environment.URL: invalid template "${…"
  - compose.yaml:17 services.portal.environment.SMTP_PASSWORD: required variable SMTP_PASSWORD is missing a value
  - compose.yaml:18 services.portal.environment.GREETING: invalid template "${NAME!}"
  - compose.yaml:20 services.portal.env_file: 'load environment file portal.env: line 2'
  - compose.yaml:21 services.portal.ports: unknown tag
  - compose.yaml:22 services.portal.extends: service "web" is not in base.yaml
  - compose.yaml:26 services.search.<<: this alias has no anchor before it
  - compose.yaml:27: a mapping key must be a scalar
  - compose.yaml:27 services.search.: unknown key ""
  - mail.yaml:5: unclosed quote
  - menu.yaml:5: nests deeper than 64 levels
  - theme.yaml:3 x-theme.dark: alias refers to its own anchor
  - wiki.yaml:1 include[0]: compose.yaml includes itself (cycle)
  - swarm/all.yaml:4: the file contains more than one YAML document; keep one
