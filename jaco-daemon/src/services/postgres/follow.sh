# shellcheck shell=sh disable=SC2154
# Runs before the entrypoint of a standby, and gives it data with which it can follow the primary.
#
# Takes `follow` if the data is an earlier state of the primary, `rewind` if it may have diverged,
# and otherwise `copy`. No file changes until the primary has accepted this attempt's password.

mode=$1
copy=$PGDATA/.jaco-copy

control() {
    LC_ALL=C as_server pg_controldata "$PGDATA" 2>/dev/null | sed -n "s/^$1: *//p"
}

await_primary() {
    for _ in $(seq 20); do
        system=$(run_psql "$primary" -c 'SELECT system_identifier FROM pg_control_system()') &&
            return
        sleep 0.5
    done
    fail "cannot connect to the primary at $JACO_PRIMARY"
}

# A former primary that was shut down has sent all of its log.
can_follow() {
    [ "$mode" = follow ] || return
    [ -e "$PGDATA/standby.signal" ] || [ "$(control 'Database cluster state')" = 'shut down' ]
}

rewind() {
    [ "$mode" != copy ] && as_server pg_rewind --target-pgdata "$PGDATA" --source-server "$primary"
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
[ -z "$own" ] || [ "$own" = "$system" ] ||
    fail "its volume has another database; save what you need, then remove that volume"
[ -n "$own" ] || mode=copy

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
rm -rf "$scratch"
