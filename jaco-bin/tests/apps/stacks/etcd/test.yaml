images: [etcd]
database: etcd1
scaled: gateway
is_replicated: true
