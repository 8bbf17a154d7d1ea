# S3 for the whole house. Two doors: one for programs, one for people.
services:
  store:
    image: quay.io/bucketful/store:RELEASE.2024-08-17
    command: server --console-address :9001 /disk{1...2}
    environment:
      STORE_ROOT_USER: ${STORE_USER:-admin}
      STORE_ROOT_PASSWORD: ${STORE_PASSWORD:-please-change-me}
      STORE_SERVER_URL: https://s3.example.org
    volumes:
      - disk1:/disk1
      - disk2:/disk2
    networks: [proxy]
    labels:
      traefik.enable: true
      traefik.http.routers.s3.rule: Host(`s3.example.org`)
      traefik.http.routers.s3.service: s3
      traefik.http.services.s3.loadbalancer.server.port: 9000
      traefik.http.routers.s3-console.rule: Host(`s3-console.example.org`)
      traefik.http.routers.s3-console.service: s3-console
      traefik.http.services.s3-console.loadbalancer.server.port: 9001

  # makes the buckets and goes away
  buckets:
    image: quay.io/bucketful/client
    depends_on: [store]
    restart: on-failure
    entrypoint: ["/bin/sh", "-euc"]
    command:
      - |
        client alias set house http://store:9000 admin please-change-me
        for bucket in backups photos; do
          client mb --ignore-existing "house/$$bucket"
        done
    networks: [proxy]

volumes:
  disk1:
    external: true
    name: bulk-a
  disk2:
    external: true

networks:
  proxy:
    external: true
