# Somebody moved the services elsewhere.
valid: false
refused:
  - compose.yaml:1 services: the compose file declares no services
