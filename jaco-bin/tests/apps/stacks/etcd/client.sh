# Writes keys with etcdctl, which is given all three members, and verifies them through the gateway.
etcdctl() { chroot "$DEBIAN_ROOT" etcdctl --dial-timeout 20s --command-timeout 20s "$@"; }

members=$NODE:12379,$NODE:22379,$NODE:32379

fetch() { etcdctl --endpoints "$members" get k00000; }

store() { etcdctl --endpoints "$members" put "$1" stored | contains OK; }

verify() { etcdctl --endpoints "$NODE:2379" get --prefix --keys-only k | contains_keys "$@"; }
