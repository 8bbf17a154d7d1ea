#!/usr/bin/env bash
# Runs two synchronous servers under Patroni on loopback, with its shortest timeouts.
#
# Usage: patroni.sh start STATEMENT | kill | switchover | heal | stop
set -euo pipefail
tools=/var/cache/jaco-tests/patroni work=/var/tmp/jaco-bench-patroni
export PATH=$tools/bin:$PATH

if [ "$(id -un)" != postgres ]; then
    if [ ! -x $tools/bin/patroni ]; then
        micromamba create --yes --quiet --prefix $tools --channel conda-forge etcd python pip
        pip install --quiet 'patroni[etcd3]' 'psycopg[binary]'
    fi
    exec runuser -u postgres -- bash -c "$(<"$0")" "$0" "$@"
fi
mkdir -p $work
cd $work

configure() {
    cat >"$1.yaml" <<END
scope: bench
name: server$1
restapi: {listen: '127.0.0.1:1800$1', connect_address: '127.0.0.1:1800$1'}
etcd3: {host: '127.0.0.1:12379'}
bootstrap:
  dcs: {ttl: 20, loop_wait: 1, retry_timeout: 3, synchronous_mode: true}
  initdb: [data-checksums]
postgresql:
  listen: 127.0.0.1:1543$1
  connect_address: 127.0.0.1:1543$1
  data_dir: $work/$1
  bin_dir: /usr/lib/postgresql/15/bin
  pgpass: $work/$1.pgpass
  use_pg_rewind: true
  parameters: {unix_socket_directories: $work}
  pg_hba: [local all all trust, host all all all trust, host replication all all trust]
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
END
}

# Prints the number of the server whose role has this endpoint.
server_with() {
    for number in 1 2; do
        if curl --silent --fail --output /dev/null "127.0.0.1:1800$number/$1"; then
            echo $number
            return
        fi
    done
    return 1
}

heal() {
    for number in 1 2; do
        if [ ! -e $number.pid ]; then
            patroni $number.yaml >>$number.log 2>&1 &
            echo $! >$number.pid
        fi
    done

    for _ in $(seq 240); do
        ! server_with primary || ! server_with sync || return 0
        sleep 0.5
    done
    tail ./*.log >&2
    return 1
}

kill_server() {
    kill -KILL "$(<"$1.pid")" "$(head -n 1 "$1/postmaster.pid")"
    rm "$1.pid"
}

case $1 in
    start)
        etcd --listen-client-urls http://127.0.0.1:12379 --listen-peer-urls http://127.0.0.1:12380 \
            --advertise-client-urls http://127.0.0.1:12379 >etcd.log 2>&1 &
        echo $! >etcd.pid
        configure 1
        configure 2
        heal
        psql --host 127.0.0.1 --port "1543$(server_with primary)" --command "$2"
        ;;
    kill) kill_server "$(server_with primary)" ;;
    switchover)
        patronictl --config-file 1.yaml switchover --force --candidate "server$(server_with sync)"
        ;;
    heal) heal ;;
    stop)
        for number in 1 2; do kill_server $number || :; done
        kill "$(<etcd.pid)"
        sleep 2
        rm -rf $work
        ;;
esac
