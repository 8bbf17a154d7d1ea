# shellcheck shell=sh disable=SC2154
# Works on a running server of a pair. Takes an action, and prints one line when that is done.

export PGOPTIONS='-c synchronous_commit=local -c statement_timeout=0 -c idle_session_timeout=0
    -c log_statement=none -c log_min_duration_statement=-1 -c log_min_error_statement=panic
    -c pg_stat_statements.track_utility=off -c default_transaction_read_only=off -c role=none
    -c password_encryption=scram-sha-256'

reload() {
    as_server pg_ctl reload --silent --pgdata "$PGDATA"
}

# The server of the image's first start takes no TCP connection, and is about to stop.
connect() {
    if ! is_ready || [ -z "$(echo "$lock" | sed -n 6p)" ]; then
        echo starting
        exit
    fi
    connect_locally
    export PGDATABASE=postgres PGAPPNAME=jaco
}

# Fails with the first setting that cannot work.
check_server() {
    [ "${PG_MAJOR:-0}" -ge 14 ] 2>/dev/null || fail "the image must have PG_MAJOR, of 14 or later"
    for tool in pg_basebackup pg_rewind pg_waldump pg_controldata base64; do
        command -v "$tool" >/dev/null || fail "the image lacks $tool"
    done
    ! as_server test -L "$PGDATA/pg_wal" || fail "pg_wal is a link to another folder"

    # Only PGDATA is replicated, and the volume of a former standby is deleted.
    other=$(find "$1" -mindepth 1 \
        '(' -path "$PGDATA" -o -name '.*' -o -name '*.before-upgrade' ')' \
        -prune -o -type f -print 2>/dev/null | head -n 1)
    [ "$1" = "$PGDATA" ] || [ -z "$other" ] ||
        fail "the standby would lack $other; remove that file"

    problem=$(run_psql --set "data=$PGDATA" <<'SQL'
SELECT CASE
    WHEN current_setting('data_directory') <> rtrim(:'data', '/')
        THEN 'data_directory is not PGDATA'
    WHEN EXISTS (SELECT FROM pg_tablespace WHERE oid >= 16384) THEN 'the server has a tablespace'
    ELSE (
        SELECT format('%s is %L; remove that setting', name, reset_val) FROM pg_settings
        WHERE (name, reset_val) IN (('wal_level', 'minimal'), ('fsync', 'off'))
            -- JACO itself turns this off for the start that promotes the data of a standby.
            OR (name, reset_val) = ('hot_standby', 'off')
                AND sourcefile IS DISTINCT FROM '/dev/shm/jaco.conf'
            OR name = 'max_wal_senders' AND reset_val::int < 3
            OR name = 'synchronous_standby_names' AND reset_val !~ '^(jaco_standby_[0-9]+)?$'
        LIMIT 1)
END
SQL
    )
    [ -z "$problem" ] || fail "$problem"

    case $(PGOPTIONS='' run_psql -c 'SHOW synchronous_commit') in
        off | local) fail "synchronous_commit is off or local; remove that setting" ;;
    esac
}

# Takes the name of a setting that has a file, `first` or `last`, and a line that the file needs.
require_line() {
    file=$(run_psql -c "SHOW $1")
    ! as_server grep -qxF "$3" "$file" || return 0

    # shellcheck disable=SC2016
    case $file in
        "$PGDATA"/*) as_server sh -c 'umask 077
            if [ "$2" = first ]; then echo "$3"; cat "$1"; else cat "$1"; printf "\n%s\n" "$3"; fi \
                >"$1.new" && sync "$1.new" && mv "$1.new" "$1"' sh "$file" "$2" "$3" 2>/dev/null ;;
        *) false ;;
    esac || fail "JACO cannot change $file; add this as its $2 line: $3"
}

case $1 in
    session)
        connect
        echo ready
        run_psql
        ;;
    prepare)
        connect
        if [ "$(run_psql -c 'SELECT pg_is_in_recovery()')" = t ]; then
            fail "the server is a standby of another"
        fi
        check_server "$2"
        require_line config_file last "include_if_exists = '$pair_settings'"
        require_line hba_file first 'host replication,postgres jaco_standby samenet scram-sha-256'
        as_server rm -f "$PGDATA/jaco.standby"
        reload
        echo ready
        ;;
    configure)
        # Takes the standby to wait for, and the log to keep. It needs no connection.
        printf '%s\n' ${2:+"synchronous_standby_names = '$2'"} ${3:+"wal_keep_size = '$3'"} |
            write_pair_settings
        reload
        echo ready
        ;;
esac
