x-update: &update
  parallelism: 1
  max_failure_ratio: 20
  order: new-first

services:
  queue:
    image: pixelmill/queue:6
    depends_on: [scheduler]
    deploy: {update_config: *update, replicas: 20000}

  scheduler:
    image: pixelmill/scheduler:6
    depends_on:
      queue: {condition: service_ready}
      database:
        condition: service_healthy
    deploy: {update_config: *update}

  node:
    image: pixelmill/node:6-gpu
    depends_on: [node, preview]
    deploy:
      mode: global
      replicas: 8
      placement:
        constraints:
          - node.labels.gpu = true
          - engine.labels.os == linux
        preferences:
          - spread: rack
      resources:
        limits: {devices: 1}

  master:
    image: pixelmill/master:6
    network_mode: service:storage
    deploy: {mode: singleton}

  preview:
    image: pixelmill/preview:6
    profiles: [preview]
