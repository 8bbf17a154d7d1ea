# shellcheck shell=sh disable=SC2034
# Finds the server of the container that this script runs in.

# Reads the lock file, and returns 0 if the server accepts clients.
is_ready() {
    lock=$(as_server cat "$PGDATA/postmaster.pid" 2>/dev/null) || :
    echo "$lock" | grep -q '^ready'
}

# Directs psql to that server, as the image's superuser.
connect_locally() {
    PGPORT=$(echo "$lock" | sed -n 4p)
    PGHOST=$(echo "$lock" | sed -n 5p)
    PGUSER=$(setting "${POSTGRES_USER:-}" "${POSTGRES_USER_FILE:-}")
    PGPASSWORD=$(setting "${POSTGRES_PASSWORD:-}" "${POSTGRES_PASSWORD_FILE:-}")
    export PGPORT PGHOST="${PGHOST:-localhost}" PGUSER="${PGUSER:-postgres}" PGPASSWORD
    unset PGHOSTADDR PGSERVICE PGTARGETSESSIONATTRS
}

run_psql() {
    as_server psql --no-psqlrc --no-password --quiet --no-align --tuples-only \
        --set ON_ERROR_STOP=1 "$@"
}
