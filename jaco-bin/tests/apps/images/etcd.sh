# shellcheck shell=bash
take /usr/bin/etcd /usr/bin/etcdctl

setting EXPOSE 2379 2380
setting 'CMD ["etcd"]'
