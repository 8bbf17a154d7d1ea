# shellcheck shell=sh disable=SC2154,SC2034,SC2120
# Runs a server that only this script can reach, for the dump and the load.

server=
is_done=
jobs=$(nproc)
[ "$jobs" -le 4 ] || jobs=4

# Leaves neither a server nor, after a failure, files that fill the disk.
clean_up() {
    [ -z "$server" ] || stop_server || :
    [ -n "$is_done" ] || rm -rf "$work"
}

begin() {
    trap clean_up EXIT
    trap 'exit 1' INT TERM

    prepare_tools
    as_server test -x "$volume" || hand_over postgres "$volume"
    hand_over -R postgres "$work"

    unset PGHOSTADDR PGSERVICE PGPASSWORD PGCLIENTENCODING PGTARGETSESSIONATTRS
    export PGHOST="$scratch" PGPORT=5432
    export PGOPTIONS='-c statement_timeout=0 -c default_transaction_read_only=off -c role=none'
    echo 'local all all trust' >"$scratch/hba"
}

# Takes a data folder and the server's arguments. No worker may write while the rows are counted.
start_server() {
    server=$1
    shift
    as_server postgres "$@" -D "$server" -c data_directory="$server" -c listen_addresses= \
        -c port=5432 -c unix_socket_directories="$scratch" -c hba_file="$scratch/hba" \
        -c synchronous_standby_names= -c max_worker_processes=0 -c autovacuum=off \
        -c logging_collector=off -c log_destination=stderr -c log_statement=none \
        -c log_min_duration_statement=-1 >"$scratch/log" 2>&1 &

    until pg_isready --quiet --dbname template1; do
        if ! kill -0 $! 2>/dev/null; then
            server=
            tail -n 8 "$scratch/log" >&2
            fail "PostgreSQL $PG_MAJOR does not start with these settings"
        fi
        sleep 0.1
    done
}

stop_server() {
    as_server pg_ctl stop --silent --pgdata "$server" --mode fast --timeout 86400
    server=
}

sql() {
    psql --no-psqlrc --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 "$@"
}

# Prints the rows of each table, the position of each sequence, and the number of large objects.
# An extension brings its own tables, and a materialized view is computed again.
inventory() {
    sql <<'END'
SET search_path = pg_catalog;
SELECT format(
    CASE relkind WHEN 'S' THEN 'SELECT %L, last_value, is_called FROM %1$s'
        ELSE 'SELECT %L, count(*) FROM ONLY %1$s' END,
    c.oid::regclass)
FROM pg_class c
WHERE relkind IN ('r', 'S') AND relpersistence <> 't' AND c.oid >= 16384
    AND relnamespace <> 'information_schema'::regnamespace
    AND NOT EXISTS (
        SELECT FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
ORDER BY c.oid::regclass::text COLLATE "C" \gexec
SELECT 'large objects', count(*) FROM pg_largeobject_metadata;
END
}
