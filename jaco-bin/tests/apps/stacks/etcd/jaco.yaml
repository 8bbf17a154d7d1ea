deployment: etcd
environment: .env
services:
  - {name: etcd1, group: members}
  - {name: etcd2, group: members}
  - {name: etcd3, group: members}
