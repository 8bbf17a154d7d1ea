services:
  prometheus:
    command: [--config.file=/missing.yml]
