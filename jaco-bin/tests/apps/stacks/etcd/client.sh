# shellcheck shell=bash
# Writes keys with etcdctl, which is given all three members, and verifies them through the gateway.
etcdctl() { chroot "$DEBIAN_ROOT" etcdctl --dial-timeout 20s --command-timeout 20s "$@"; }

members=$NODE:12379,$NODE:22379,$NODE:32379

fetch() { etcdctl --endpoints "$members" get k00000; }

# etcd drops a write that arrives while its leader hands over, and reports that after seven seconds.
# Its clients repeat such a write. Any other error, or a second time-out, fails the request.
store() {
    local answer
    answer=$(put "$1" 2>&1) || case $answer in
        *"etcdserver: request timed out"*) answer=$(put "$1" 2>&1) ;;
    esac
    echo "$answer" | contains OK
}

put() { etcdctl --endpoints "$members" put "$1" stored; }

verify() { etcdctl --endpoints "$NODE:2379" get --prefix --keys-only k | contains_keys "$@"; }
