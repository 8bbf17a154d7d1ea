x-service: &service
  image: ${REGISTRY}/sleep:1
  restart: unless-stopped
  user: "1000:1000"
  environment:
    RELEASE: ${RELEASE}

services:
  app:
    <<: *service
    volumes: [./data/downloads:/downloads]
  library:
    <<: *service
    volumes: [./data:/library]
