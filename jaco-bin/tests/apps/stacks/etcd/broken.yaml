# All members get the mistake. Only the first may stop for it, or the majority is lost.
services:
  etcd1: &broken
    environment:
      ETCD_HEARTBEAT_INTERVAL: often
  etcd2: *broken
  etcd3: *broken
