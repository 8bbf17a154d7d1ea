# Build agents. Register them once by hand:
#   docker compose run --rm runner register --token ...
services:
  runner:
    image: registry.example.org/ci/runner:${RUNNER_VERSION:-3.11}
    deploy:
      mode: replicated
      replicas: 4
      restart_policy:
        condition: any
        delay: 5s
        window: 2m
    user: runner
    userns_mode: host
    group_add: [docker, 998]
    environment:
      RUNNER_NAME: "agent"
      RUNNER_LABELS: ${LABELS-linux,x64}
      DOCKER_HOST: unix:///var/run/docker.sock
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
      - /srv/ci/cache:/cache:rw
      - type: tmpfs
        target: /work
        tmpfs:
          size: 4gb
    pre_stop:
      # finish the job at hand, take no other
      - command: runner drain --timeout 50m
        user: runner
    stop_grace_period: 1h
    init: true
    cgroup_parent: ci.slice

  # Images that must not see the host's engine are built in here.
  sandbox:
    image: docker:27-dind
    privileged: true
    runtime: sysbox-runc
    command: ["--storage-driver", "overlay2", "--mtu=1400"]
    environment: [DOCKER_TLS_CERTDIR=]
    volumes:
      - /var/lib/docker
    tmpfs:
      - /run
      - /tmp:exec,size=2g,mode=1777

  registry-cache:
    image: registry:2
    restart: always
    environment:
      REGISTRY_PROXY_REMOTEURL: https://registry-1.docker.io
    volumes:
      - cache:/var/lib/registry

  debug:
    profiles: [debug, manual]
    build: ./debug
    stdin_open: true
    tty: true

volumes:
  cache:
    driver: local
    driver_opts:
      type: nfs
      o: addr=192.0.2.20,nfsvers=4,soft
      device: ":/export/registry"
