services:
  tracker:
    environment: [SAMPLE_RATE=0.25]
    deploy: {replicas: 2}
    env_file: limits.env
