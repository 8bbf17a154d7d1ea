# Built from a folder, with a graphics card for the text recognition.
valid: true
ignored: [build, consistency, develop, name]
routes: {street.example.org: "web:8000"}
services:
  web:
    image: paper-trail:dev
    needs: host # /mnt/scanner
    environment:
      OCR_LANGUAGES: deu+eng
      CONSUMER_POLLING: 60
      SECRET: P@ss$w0rd#1
      URL: http://localhost:8000/
    mounts:
      /usr/src/data: volume data
      /usr/src/inbox: volume ./inbox
      /app/ocr: folder of 1
      /usr/src/scanner: bind /mnt/scanner rslave, ro
    ports: ["8000:8000"]
    depends_on: {broker: service_started, office: service_started}
  recognise:
    update: {order: stop-first}
    rollback: {order: stop-first}
    restart: {condition: on_failure}
    image: paper-trail/vision:cuda12
    gpus: [{driver: nvidia, device_ids: ["0"], capabilities: [gpu]}]
    shm_size: 1g
    ipc: shareable
    environment: 1
  broker:
    restart: {condition: on_failure}
    image: docker.io/library/redis:7
    command: [redis-server, --save, 60, 1]
    mounts: {/data: volume redis}
  office:
    restart: {condition: on_failure}
    image: docker.io/papermill/office-to-pdf:8
    command: [papermill, convert, --offline, --paper=A4]
