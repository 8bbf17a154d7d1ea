# shellcheck shell=bash
# shellcheck disable=SC2154 # run.sh sets `tests`.
# Restores of PostgreSQL to a time, with the commands of their guide.

# shellcheck source=/dev/null
source "$tests/team/postgres.sh"

now() { date --utc +%FT%T.%3NZ; }

add() { sql -c "INSERT INTO orders SELECT FROM generate_series(1, $1)" "${@:2}" >/dev/null; }

has_rows() { prints "^$1\$" sql -c 'SELECT count(*) FROM orders'; }

had_rows() {
    prints "(^|[[:space:]])rows=$1([[:space:]]|\$)" jaco exec shop/db --at "$2" -- \
        psql -U postgres -Atc "SELECT 'rows=' || count(*) FROM orders"
}

window() { jaco backup status | grep -o 'restores any time from .* to now'; }

# Deploys the shop, and waits until its first backup opens the window.
deploy_archived() {
    set_store
    deploy_shop "$@"
    eventually prints 'needs the next backup' jaco backup status
    jaco backup create shop
    window
}

restores() {
    local first before deleted
    deploy_archived 18 /var/lib/postgresql
    first=$(window)

    add 1
    jaco restart shop/db
    add 300000 -c "ALTER SYSTEM SET work_mem = '7MB'"
    sleep 6
    before=$(now)
    sql -c 'DELETE FROM orders WHERE id > 10'
    had_rows 301001 "$before"
    [[ $(window) == "$first" ]]

    # The files of a database are removed before the commit of its DROP.
    sql -c 'CREATE DATABASE other' -c '\connect other' -c 'CREATE TABLE kept AS SELECT 42'
    deleted=$(now)
    sql -c 'DROP DATABASE other'
    jaco backup restore shop/db --at "$before"
    has_rows 301001
    prints 7MB sql -c 'SHOW work_mem'
    prints '301001 rows' get https://shop.example.com

    # The restored data has a window of its own, and the replaced data keeps that of the past.
    eventually window
    add 5
    had_rows 301006 "$(now)"
    jaco backup restore shop --at "$deleted"
    has_rows 10
    prints 42 sql -d other -c 'TABLE kept'
    jaco backup restore shop/db --at "$before" --overwrite
    has_rows 301001

    find "$(dirname "$DOCKER_CONFIG")"/backups/shop/*/wal -type f -size +200k \
        -exec truncate --size -1 {} +
    add 1
    fails 'nothing was changed.*is damaged' jaco backup restore shop/db --at "$before"
    has_rows 301002
    eventually omits scratch docker volume ls
}

outages() {
    local store first during
    store=$(dirname "$DOCKER_CONFIG")/backups
    deploy_archived 14 /var/lib/postgresql/data
    first=$(window)

    # Without the slot, these checkpoints would remove the segments.
    mv "$store" "$store.away"
    for _ in 1 2 3; do add 1 -c 'SELECT pg_switch_wal()' -c CHECKPOINT; done
    during=$(now)
    add 1
    eventually expect '*' 'has not been archived since' jaco doctor
    mv "$store.away" "$store"
    eventually prints "$first" window
    had_rows 1003 "$during"

    add 1 -c 'SELECT pg_terminate_backend(pid, 1000) FROM pg_stat_replication' \
        -c 'SELECT pg_switch_wal()' -c CHECKPOINT
    eventually prints 'has a gap' jaco audit
    eventually window
    [[ $(window) != "$first" ]]
    add 1
    had_rows 1006 "$(now)"

    rm -r "$store"/shop/*/wal
    fails 'the store has lost' jaco backup create shop
    eventually window
    jaco backup create shop

    jaco exec shop/db -- gosu postgres mkdir /tmp/space
    sql -c "CREATE TABLESPACE space LOCATION '/tmp/space'"
    eventually expect '*' 'has a tablespace' jaco doctor
    fails 'later commits may be missing' jaco backup restore shop/db --at "$(now)"

    echo 'backup: {wal: off}' >>jaco.yaml
    jaco deploy
    eventually prints '^0$' sql -c 'SELECT count(*) FROM pg_replication_slots'
    omits 'restores any time' jaco backup status
}

node_of() { jaco node list | awk -v address="$1" 'index($0, address) {print $1}'; }

move_to_last_host() {
    local first last
    deploy_archived 15 /var/lib/postgresql/data
    first=$(window)
    last=$(node_of "${NODES##* }")

    add 1
    jaco volume move shop/db --to "$last" || prints "$last" jaco volume status
    add 1
    eventually omits 'not yet' jaco volume status
    add 1
    sleep 10
    [[ $(window) == "$first" ]]
    expect '*' 'up to its last seconds' jaco plan --lose "$last"
}

recover_from_loss() {
    eventually prints 'restores any time from [^ ]* to 20' jaco backup status
    fails 'also brings back the commits' jaco volume promote shop/db
    eventually jaco backup restore shop/db
    has_rows 1003
}
