services:
  postgres:
    image: ${REGISTRY}/postgres:15
