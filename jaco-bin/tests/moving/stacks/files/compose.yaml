services:
  app:
    image: ${REGISTRY}/sleep:1
    restart: unless-stopped
    # The slow stop leaves time for a fault in that step.
    command: [sh, -c, "trap 'sleep 1; exit' TERM; sleep 86400 & wait"]
    volumes: [data:/named, /unnamed, ./folder:/folder]
volumes:
  data:
