# Volumes, binds, secrets and configs.
services:
  disks:
    image: ${IMAGE}
    read_only: true
    shm_size: 32m
    volumes:
      - data:/data
      - data:/again:ro
      - ${WORK}:/host
      - ${WORK}:/host-ro:ro
      - ${WORK}:/private:private
      - /anonymous
      - type: volume
        source: named
        target: /named
        volume: {nocopy: true}
      - type: bind
        source: ${WORK}
        target: /long
        read_only: true
        bind: {propagation: rprivate}
      - type: tmpfs
        target: /memory
        tmpfs: {size: 8388608}
    tmpfs:
      - /scratch:size=4m,mode=1777
      - /plain

  files:
    image: ${IMAGE}
    secrets:
      - token
      - source: token
        target: renamed
    configs:
      - motd
    volumes:
      - ./tree:/tree:ro
    tmpfs: /one

volumes:
  data:
  named:
    name: parity-named
    labels: {purpose: parity}

secrets:
  token:
    file: token.txt

configs:
  motd:
    file: motd.txt
