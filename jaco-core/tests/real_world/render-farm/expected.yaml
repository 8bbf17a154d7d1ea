# Services that wait for each other, and a `deploy` that no cluster can follow.
valid: false
refused:
  - compose.yaml:3 services.queue.deploy.update_config.max_failure_ratio: must be a number from 0 to 1
  - compose.yaml:4 services.queue.deploy.update_config.order: must be one of start-first, stop-first
  - compose.yaml:9 services.queue.depends_on[0]: 'circular dependency between services: queue -> scheduler -> queue'
  - compose.yaml:10 services.queue.deploy.replicas: at most 10000 are allowed
  - compose.yaml:15 services.scheduler.depends_on.queue.condition: must be one of service_started
  - compose.yaml:16 unknown_service services.scheduler.depends_on.database: 'is not declared; declared services: master, node, queue, scheduler'
  - compose.yaml:22 services.node.depends_on[0]: service "node" depends on itself
  - compose.yaml:22 unknown_service services.node.depends_on[1]: is in a disabled profile; use --profile
  - compose.yaml:25 services.node.deploy.replicas: uses placement=global; remove replicas
  - compose.yaml:28 services.node.deploy.placement.constraints[0]: must compare with == or !=
  - compose.yaml:29 services.node.deploy.placement.constraints[1]: uses unknown attribute "engine.labels.os"
  - compose.yaml:31 services.node.deploy.placement.preferences[0].spread: must be node.labels.<key>
  - compose.yaml:33 services.node.deploy.resources.limits.devices: unknown key "devices"
  - compose.yaml:37 unknown_service services.master.network_mode: service "storage" is not declared
  - compose.yaml:38 services.master.deploy.mode: must be one of replicated, global
