# Build agents with the engine's socket, and one with an engine of its own.
valid: true
ignored: [window]
volumes:
  cache:
    driver: local
    driver_opts: {type: nfs, o: "addr=192.0.2.20,nfsvers=4,soft", device: ":/export/registry"}
services:
  runner:
    image: registry.example.org/ci/runner:3.11
    needs: privileged
    replicas: 4
    restart: {delay: 5s}
    user: runner
    userns_mode: host
    group_add: [docker, 998]
    environment:
      RUNNER_NAME: agent
      RUNNER_LABELS: linux,x64
      DOCKER_HOST: unix:///var/run/docker.sock
    mounts:
      /var/run/docker.sock: bind /var/run/docker.sock
      /cache: bind /srv/ci/cache
      /work: tmpfs 4g
    pre_stop: [{command: [runner, drain, --timeout, 50m], user: runner}]
    stop_grace_period: 3600s
    init: true
    cgroup_parent: ci.slice
  sandbox:
    restart: {condition: on_failure}
    image: docker:27-dind
    needs: privileged
    privileged: true
    runtime: sysbox-runc
    command: [--storage-driver, overlay2, --mtu=1400]
    environment: {DOCKER_TLS_CERTDIR: ""}
    mounts: {/var/lib/docker: volume, /run: tmpfs, /tmp: tmpfs 2g 1777 exec}
  registry-cache:
    image: registry:2
    needs: host # options of its volume
    environment: 1
    mounts: {/var/lib/registry: volume cache}
