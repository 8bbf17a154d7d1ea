# One container behind two routers of Traefik, each with a port of its own.
valid: true
routes: {s3.example.org: "store:9000", s3-console.example.org: "store:9001"}
volumes:
  disk1: {engine_name: bulk-a, external: true}
  disk2: {engine_name: disk2, external: true}
services:
  store:
    needs: host # an external volume
    image: quay.io/bucketful/store:RELEASE.2024-08-17
    command: [server, --console-address, ":9001", "/disk{1...2}"]
    environment:
      STORE_ROOT_USER: admin
      STORE_ROOT_PASSWORD: please-change-me
      STORE_SERVER_URL: https://s3.example.org
    labels: 7
    mounts: {/disk1: volume disk1, /disk2: volume disk2}
    networks: {"@proxy": }
  buckets:
    restart: {condition: on_failure}
    image: quay.io/bucketful/client
    depends_on: {store: service_started}
    entrypoint: [/bin/sh, -euc]
    command:
      - |
        client alias set house http://store:9000 admin please-change-me
        for bucket in backups photos; do
          client mb --ignore-existing "house/$bucket"
        done
    networks: {"@proxy": }
