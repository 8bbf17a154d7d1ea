services:
  tracker:
    image: crowsnest/tracker:${TRACKER_VERSION}
    environment: {SAMPLE_RATE: 1.0, SITES: "a.example.org,b.example.org"}
    ports: ["8001:80"]
    volumes: ["./scripts:/srv/scripts:ro"]
