x-redis: &redis
  image: ${REGISTRY}/redis:debian
  restart: unless-stopped

services:
  app:
    <<: *redis
    command: >
      redis-server --protected-mode no --repl-diskless-sync-delay 0
      --appendonly yes --appendfsync always
    environment:
      RELEASE: ${RELEASE}
    volumes: [data:/data]
  replica:
    <<: *redis
    command: redis-server --protected-mode no --repl-diskless-sync-delay 0 --replicaof app 6379
    depends_on: [app]
    deploy: {replicas: 2}
  sentinel:
    <<: *redis
    # The test shortens the timeout when it is ready for the failover.
    command:
      - sh
      - -c
      - |
        cat >/tmp/sentinel.conf <<END
        sentinel resolve-hostnames yes
        sentinel monitor main app 6379 2
        sentinel down-after-milliseconds main 600000
        sentinel failover-timeout main 10000
        END
        exec redis-server /tmp/sentinel.conf --sentinel
    depends_on: [app]
    deploy: {replicas: 3}
volumes:
  data:
