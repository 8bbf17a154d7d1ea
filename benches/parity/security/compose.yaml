# Capabilities and shared namespaces.
services:
  capable:
    image: ${IMAGE}
    cap_add: [NET_ADMIN, SYS_TIME]
    cap_drop: [MKNOD, SETPCAP]
    devices:
      - /dev/null:/dev/nothing:rw
      - /dev/zero
    ipc: shareable
    pid: host
    # Named like the test cluster's control groups, so that it is removed with them.
    cgroup_parent: /jb-parity-9

  shared:
    image: ${IMAGE}
    userns_mode: host
    ipc: host

  confined:
    image: ${IMAGE}
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true", "seccomp:unconfined"]
    ipc: none
    labels:
      jaco.io/allow-privileged: "true"
