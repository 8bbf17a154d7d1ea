# Pick one of these in compose.yaml.
services:
  none: {}

  vaapi:
    devices:
      - /dev/dri:/dev/dri
    group_add:
      - "44"   # video
      - "105"  # render
    environment:
      TRANSCODE_BACKEND: vaapi

  nvidia:
    environment: {TRANSCODE_BACKEND: nvenc}
    deploy:
      resources:
        reservations:
          devices:
            - driver: nvidia
              count: 1
              capabilities: [gpu, video]
