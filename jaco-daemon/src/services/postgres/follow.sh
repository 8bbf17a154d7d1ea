# shellcheck shell=sh disable=SC2154
# Runs before the entrypoint of a standby, and gives it data with which it can follow the primary.
#
# Takes `follow` if the data is an earlier state of the primary, `rewind` if it may have diverged,
# and otherwise `copy`. No file changes until the primary has accepted this attempt's password.
# The other arguments are those of `start.sh`. Exits with 78 if the data has commits that the
# primary lacks, and with 64 if PostgreSQL rejects the settings.

mode=$1
copy=$PGDATA/.jaco-copy

await_primary() {
    for _ in $(seq 20); do
        system=$(run_psql "$primary" -c 'SELECT ((system_identifier + 2::numeric ^ 64)
            % 2::numeric ^ 64)::numeric(20) FROM pg_control_system()') && return
        sleep 0.5
    done
    fail "cannot connect to the primary at $JACO_PRIMARY"
}

# Takes the names of a timeline and a position in the control file. Prints that timeline, and the
# position of its last record.
last_record() {
    timeline=$(control "$1")
    as_server pg_waldump -p "$PGDATA/pg_wal" -t "$timeline" -s "$(control "$2")" 2>/dev/null |
        sed -n "s/^rmgr:[^,]*, tx:[^,]*, lsn: \([^,]*\),.*/$timeline \1/p" | tail -n 1 | grep .
}

# Returns 0 if the primary lacks the last record, or has another in its place. It has then started
# from an old disk. The header of a record ends with its checksum.
is_ahead() {
    record=$(last_record "Min recovery ending loc's timeline" 'Minimum recovery ending location' ||
        last_record "Latest checkpoint's TimeLineID" 'Latest checkpoint location') || return

    reply=$(run_psql "$primary" -F ' ' -c "
        SELECT file_name, file_offset, (at >= pg_current_wal_flush_lsn())::int,
            encode(pg_read_binary_file('pg_wal/' || file_name, file_offset, 24, true), 'hex')
        FROM CAST('${record#* }' AS pg_lsn) AS at, pg_walfile_name_offset(at)") ||
        fail "cannot compare its data with that of the primary"

    # shellcheck disable=SC2086
    set -- $reply
    later=$((${record% *} - 0x${1%????????????????}))
    [ "$later" = 0 ] || return "$((later < 0))"
    [ "$3" = 0 ] || return 0

    # The primary may have removed that part of its log.
    header=$(as_server tail -c "+$(($2 + 1))" "$PGDATA/pg_wal/$1" | head -c 24 | od -An -v -tx1)
    [ $# = 4 ] && [ "$(echo "$header" | tr -d ' \n')" != "$4" ]
}

keep_data() {
    echo "jaco: this standby has commits that the primary lacks" >&2
    exit 78
}

# A promotion first removes the signal. A former primary that was shut down has sent all of its log.
can_follow() {
    [ "$mode" != copy ] || return
    [ -e "$PGDATA/standby.signal" ] ||
        [ "$mode $(control 'Database cluster state')" = 'follow shut down' ]
}

# A rewind fetches all of the primary's log, so a small database is copied sooner.
rewind() {
    [ "$mode" != copy ] && [ "$(run_psql "$primary" -c "
        SELECT sum(pg_database_size(oid)) + pg_size_bytes('64MB')
            > (SELECT sum(size) FROM pg_ls_waldir()) FROM pg_database")" = t ] &&
        as_server pg_rewind --target-pgdata "$PGDATA" --source-server "$primary"
}

require_room() {
    needed=$(run_psql "$primary" \
        -c 'SELECT sum(pg_database_size(oid))::int8 / 1024 FROM pg_database')
    room=$(df -Pk "$PGDATA" | awk 'END { printf "%.0f", $4 - $2 / 10 }')
    [ "$needed" -le "$room" ] ||
        fail "a copy needs $((needed / 1024)) MiB, and must leave a tenth of the disk free"
}

# The files that are mounted in PGDATA stay, and are the same as those of the primary.
copy_data() {
    rm -f "$PGDATA/global/pg_control"
    find "$PGDATA" -mindepth 1 -maxdepth 1 -exec rm -rf {} + 2>/dev/null || :
    require_room

    as_server pg_basebackup --dbname "$primary" --pgdata "$copy" --checkpoint fast --no-manifest
    for entry in "$copy"/* "$copy"/.[!.]*; do
        [ ! -e "$entry" ] || [ -e "$PGDATA/${entry##*/}" ] || mv "$entry" "$PGDATA"
    done
    rm -rf "$copy"
}

mkdir -p "$PGDATA"
claim_data "$PGDATA"
prepare_tools
await_primary

own=$(control 'Database system identifier')
[ -n "$own" ] || mode=copy own=$system

# The primary has created another database if it has started on an empty disk.
if [ "$own" != "$system" ]; then
    [ "$mode" = copy ] || keep_data
    fail "its volume has another database; save what you need, then remove that volume"
fi
if [ -e "$PGDATA/standby.signal" ] && is_ahead; then keep_data; fi

# The recovery before a rewind must keep the log back to the last common checkpoint. A former
# primary does not shut down until it has given up its connection to this standby.
stream="application_name=$JACO_STANDBY_NAME options=-cwal_sender_timeout=5s"
write_pair_settings <<END
primary_conninfo = '$primary password=$PGPASSWORD $stream'
wal_keep_size = '1GB'
wal_log_hints = on
wal_receiver_status_interval = 1s
wal_retrieve_retry_interval = 200ms
END

rm -f "$PGDATA/postmaster.pid"
can_follow || rewind || copy_data
copy_settings >/dev/null

rm -f "$PGDATA/recovery.signal"
as_server touch "$PGDATA/jaco.standby" "$PGDATA/standby.signal"
sync "$PGDATA"

# Another entrypoint may still have to write the files that the arguments name.
if [ "$2" != - ] && [ "${3##*/}" = docker-entrypoint.sh ]; then
    shift "$(($2 + 2))"
    as_server postgres -C port "$@" >/dev/null || exit 64
fi
rm -rf "$scratch"
