# Sound files beside the compose file are data: `init` says so, and they become a volume.
valid: true
routes: {street.example.org: "stream:8443"}
services:
  studio:
    image: ghcr.io/airwave/studio:3
    ports: ["8005:8005", "8010:8010", "8011:8011", "8012:8012"]
    mounts:
      /media/jingles: folder of 1
      /app/public/logo.gif: file, ro
      /app/templates: folder of 2, ro
      /media/recordings: volume recordings
      /run/secrets/studio_password: secret
  stream:
    image: ghcr.io/airwave/icecast:2.4
    ports: ["8000:8000"]
    depends_on: {studio: service_started}
  chat:
    image: ghcr.io/airwave/chat:1
    ports: ["6667:6667"]
