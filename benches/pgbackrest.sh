#!/usr/bin/env bash
# Prints the seconds in which pgBackRest restores a database of pgbench to a time.
#
# Usage: pgbackrest.sh SCALE TRANSACTIONS
set -euo pipefail
[ "$(id -un)" = postgres ] || exec runuser -u postgres -- bash -c "$(<"$0")" "$0" "$@"

work=$(mktemp -d -p /var/tmp)
trap 'pg_ctl stop --silent --mode immediate || :; rm -rf "$work"' EXIT
cd "$work"
export PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=$work/data PGHOST=$work
export PGBACKREST_CONFIG=$work/pgbackrest.conf PGBACKREST_STANZA=db

cat >"$PGBACKREST_CONFIG" <<END
[global]
repo1-path=$work/repository
repo1-cipher-type=aes-256-cbc
repo1-cipher-pass=benchmark
compress-type=zst
process-max=$(nproc)
start-fast=y
archive-async=y
spool-path=$work/spool
lock-path=$work/lock
log-level-file=off

[db]
pg1-path=$PGDATA
pg1-socket-path=$work
END

start() { pg_ctl start --silent --timeout 900 --log "$work/log"; }

history() { psql -Atc 'SELECT count(*) FROM pgbench_history'; }

{
    initdb --no-sync --encoding UTF8
    printf '%s\n' "listen_addresses = ''" "unix_socket_directories = '$work'" 'archive_mode = on' \
        "archive_command = 'pgbackrest archive-push %p'" >>"$PGDATA/postgresql.conf"
    start
    pgbackrest stanza-create
    pgbench --initialize --quiet --scale "$1"
    pgbackrest backup --type full --archive-timeout 900

    pgbench --client 4 --transactions "$2"
    rows=$(history)
    at=$(psql -Atc 'SELECT now()')
    psql -c 'TRUNCATE pgbench_history' -c CHECKPOINT
    pgbackrest check --archive-timeout 900
    pg_ctl stop --silent --timeout 900
    rm -r "$PGDATA"
    sync
} >&2

began=$EPOCHREALTIME
pgbackrest restore --type time --target "$at" --target-action promote >&2
start
until psql --quiet -c 'CREATE TABLE restored ()' 2>/dev/null; do sleep 0.1; done
awk "BEGIN {print $EPOCHREALTIME - $began}"

[ "$(history)" = "$rows" ]
