include:
  - warehouse/compose.yaml
  - path: [tracker/compose.yaml, tracker/production.yaml]
    env_file: tracker/.env

services:
  setup:
    image: crowsnest/analytics:v3.0
    command: "crowsnest prepare --wait '60 s'"
    env_file: [{path: ./app.env, format: raw}]
    depends_on:
      warehouse:
        condition: service_healthy
    restart: "no"

  app:
    image: crowsnest/analytics:v3.0
    depends_on:
      setup:
        condition: service_completed_successfully
      warehouse:
        condition: service_healthy
    env_file: [{path: ./app.env, format: raw}]
    ports: ["8000:8000"]
    platform: linux/amd64
