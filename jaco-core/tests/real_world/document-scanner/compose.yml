name: paper
services:
  web:
    build:
      context: .
      target: runtime
    image: paper-trail:dev
    pull_policy: build
    develop:
      watch:
        - {path: ./ocr, action: sync, target: /app/ocr}
    environment:
      OCR_LANGUAGES: deu+eng
      CONSUMER_POLLING: 60
      # `openssl rand -base64 30`
      SECRET: "P@ss$$w0rd#1"   # the "#" belongs to it
      URL: http://${HOSTNAME_PUBLIC:-localhost:8000}/
    volumes:
      - data:/usr/src/data
      - type: bind
        source: inbox
        target: /usr/src/inbox
        bind:
          create_host_path: true
      - ./ocr:/app/ocr
      - type: bind
        source: /mnt/scanner
        target: /usr/src/scanner
        read_only: true
        bind: {propagation: rslave}
        consistency: cached
    ports:
      - "0.0.0.0:8000:8000"
      - "[::]:8000:8000"
    depends_on:
      - broker
      - office

  recognise:
    image: paper-trail/vision:cuda12
    gpus:
      - driver: nvidia
        device_ids: ["0"]
        capabilities: [gpu]
    shm_size: "1gb"
    ipc: shareable
    environment: {NVIDIA_VISIBLE_DEVICES: all}

  broker: {image: "docker.io/library/redis:7", command: [redis-server, --save, "60", "1"], volumes: [ "redis:/data" ]}

  office:
    image: docker.io/papermill/office-to-pdf:8
    # nothing in a letter may fetch anything
    command: [papermill, convert, "--offline", "--paper=A4"]

volumes:
  data:
  redis:
