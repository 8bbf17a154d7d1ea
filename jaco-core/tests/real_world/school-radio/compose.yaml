services:
  studio:
    image: ghcr.io/airwave/studio:3
    ports: ["8005:8005", "8010-8012:8010-8012"]
    volumes:
      - ./jingles:/media/jingles
      - ./web/logo.gif:/app/public/logo.gif:ro
      - ./web:/app/templates:ro,z
      - recordings:/media/recordings
    secrets: [studio_password]
  stream:
    image: ghcr.io/airwave/icecast:2.4
    ports:
      - "443:8443"
      - 80:8000
      - 8000:8000
    depends_on: [studio]
  chat:
    image: ghcr.io/airwave/chat:1
    ports: ["6667:6667"]
volumes: {recordings: {}}
secrets:
  studio_password: {file: ./studio.secret}
