# shellcheck shell=sh
# Prints PGDATA, and then passes its input to the running server. Prints an empty line instead for
# a server that JACO does not archive, or `!` and the reason why its log cannot be replayed.
#
# A replication connection is in no database, so it blocks neither DROP DATABASE nor a shutdown.

decline() {
    echo "$1"
    exit
}

[ -n "${PGDATA:-}" ] || decline ''
[ "${PG_MAJOR:-0}" -ge 14 ] 2>/dev/null || decline ''
! as_server test -e "$PGDATA/standby.signal" || decline ''

if ! is_ready || as_server test -e "$PGDATA/recovery.signal"; then
    fail "PostgreSQL is not ready"
fi

! as_server test -L "$PGDATA/pg_wal" || decline '!pg_wal is a link to another folder'
control=$(LC_ALL=C as_server pg_controldata "$PGDATA")
! echo "$control" | grep -q '^wal_level setting: *minimal' || decline '!wal_level is minimal'

connect_locally

# The timeout frees the slot if the daemon freezes.
export PGOPTIONS='-c idle_session_timeout=60s'

echo "$PGDATA"
run_psql 'replication=true application_name=jaco'
