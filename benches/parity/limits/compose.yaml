# Resource limits, as keys of the service and of `deploy`.
services:
  own:
    image: ${IMAGE}
    cpus: 0.5
    cpu_shares: 512
    cpuset: "0"
    mem_limit: 64m
    mem_reservation: 32m
    pids_limit: 50
    ulimits:
      nproc: 4096
      nofile: {soft: 1024, hard: 2048}
    sysctls:
      net.core.somaxconn: 1024
      net.ipv4.ip_unprivileged_port_start: "0"

  tuned:
    image: ${IMAGE}
    scale: 1
    cpu_period: 100000
    cpu_quota: 50000
    mem_limit: 64m
    memswap_limit: 128m
    mem_swappiness: 10
    oom_kill_disable: true
    oom_score_adj: 500
    device_cgroup_rules: ["c 1:3 mr"]

  deployed:
    image: ${IMAGE}
    sysctls: [net.core.somaxconn=512]
    deploy:
      mode: replicated
      replicas: 1
      resources:
        limits: {cpus: "0.25", memory: 48M}
        reservations: {memory: 24M}
      restart_policy: {condition: on-failure}
      update_config: {parallelism: 1, order: stop-first}
      rollback_config: {parallelism: 1}
      placement: {constraints: [node.platform.arch == amd64]}
