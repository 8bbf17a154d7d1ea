include:
  - wiki.yaml
  - mail.yaml
  - swarm/all.yaml
  - theme.yaml
  # These were never checked in properly.
  - menu.yaml
  - missing.yaml
  - canteen.yaml
  - {path: wiki.yaml, env_file: prod.env}

services:
  portal:
    image: desk-drawer/portal:${VERSION:?which one?}
    environment:
      URL: https://${DOMAIN
      SMTP_PASSWORD: ${SMTP_PASSWORD:?}
      GREETING: Hello ${NAME!}
    env_file:
      - portal.env
    ports: !replace ["8080:80"]
    extends: {file: base.yaml, service: web}

  search:
    extends: {file: base.yaml, service: app}
    <<: *defaults
    ? [a, b]
    : c
