# web migrates for itself, and its health check does not render the page.
services:
  web:
    pre_start:
      - command: python3 -m django migrate
    depends_on:
      postgres: {condition: service_healthy}
    healthcheck:
      test: [CMD, python3, -c, "import socket; socket.create_connection(('localhost', 8000))"]
  migrate:
    command: "true"
