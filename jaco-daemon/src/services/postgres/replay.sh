# shellcheck shell=sh disable=SC2154
# Replays a write-ahead log on a restored backup, and leaves the data of a server that has shut
# down. Takes the data's path in the volume, the folder with the log, the script that fetches a
# segment, the position of the last record, and the size of a segment. JACO_SETTINGS has the
# packed configuration files.

data=$volume/$1 log=$2 fetch=$3 last_record=$4 segment_bytes=$5
export PGDATA="$data"

[ "$(version_of "$data")" = "${PG_MAJOR:-}" ] ||
    fail "the backup has no data of PostgreSQL ${PG_MAJOR:-} in $1"

give_up() {
    grep -E '^(FATAL|PANIC)' "$scratch/log" | tail -n 2 >&2
    fail "PostgreSQL has failed"
}

prepare_tools
claim_data "$data"
export LC_ALL=C
echo "$fetch" >"$scratch/fetch"
echo 'local all all reject' >"$scratch/hba"
touch "$scratch/empty"

# The target of an earlier recovery by hand would end this one early.
if grep -qs '^recovery_target' "$data/postgresql.auto.conf"; then
    as_server sed -i '/^recovery_target/d' "$data/postgresql.auto.conf"
fi
as_server rm -f "$data/postmaster.pid"
as_server touch "$data/recovery.signal"

# The service's own settings may name files that are not mounted here, or more memory. The options
# override those of ALTER SYSTEM, so the server neither archives nor runs a worker.
as_server postgres -D "$data" -c config_file="$scratch/empty" -c data_directory="$data" \
    -c hba_file="$scratch/hba" -c ident_file="$scratch/empty" -c listen_addresses= \
    -c unix_socket_directories="$scratch" -c ssl=off -c shared_preload_libraries= \
    -c shared_buffers=256MB -c huge_pages=off -c max_connections=100 -c hot_standby=off \
    -c archive_mode=off -c autovacuum=off -c max_worker_processes=0 -c fsync=off \
    -c wal_level="$(control 'wal_level setting')" \
    -c track_commit_timestamp="$(control 'track_commit_timestamp setting')" \
    -c max_replication_slots=1000 -c max_prepared_transactions=1000 \
    -c logging_collector=off -c log_destination=stderr -c lc_messages=C -c log_line_prefix= \
    -c archive_cleanup_command= -c recovery_end_command= -c recovery_min_apply_delay=0 \
    -c recovery_target_timeline=current \
    -c restore_command="sh $scratch/fetch $log $segment_bytes %f %p" >"$scratch/log" 2>&1 &

until grep -qs '^ready' "$data/postmaster.pid"; do
    kill -0 $! 2>/dev/null || give_up
    sleep 0.05
done
kill -INT "$(head -n 1 "$data/postmaster.pid")"
wait $! || give_up
[ "$(control 'Database cluster state')" = 'shut down' ] || give_up

# The server takes any damage for the end of the log.
history=$data/pg_wal/$(printf %08X "$(control "Latest checkpoint's TimeLineID")").history
end=$(grep . "$history" | tail -n 1 | cut -f 2)
[ $((0x${end%/*} * 4294967296 + 0x${end#*/})) -ge "$last_record" ] ||
    fail "the log does not continue this backup after $end"

echo "$JACO_SETTINGS" | base64 -d | as_server tar -xzf - -C "$data" ||
    fail "cannot restore the configuration files"
sync -f "$volume"
