#!/bin/sh -e
# Behaves as the entrypoint of the official image: it leaves root, creates the data on the first
# start only, and from version 18 refuses to start next to the data of an older version.

case $1 in
    postgres) ;;
    -*) set -- postgres "$@" ;;
    *) exec "$@" ;;
esac

mkdir -p "$PGDATA"
chmod 700 "$PGDATA"
if [ "$(id -u)" = 0 ]; then
    chown -R postgres "$PGDATA"
    exec gosu postgres "$0" "$@"
fi

if [ ! -s "$PGDATA/PG_VERSION" ]; then
    for old in /var/lib/postgresql/PG_VERSION /var/lib/postgresql/data/PG_VERSION; do
        if [ "$PG_MAJOR" -ge 18 ] && [ -s $old ]; then
            echo "found $old" >&2
            exit 1
        fi
    done

    echo "${POSTGRES_PASSWORD:-$(cat "$POSTGRES_PASSWORD_FILE")}" >/tmp/password
    export PGUSER="${POSTGRES_USER:-postgres}"
    initdb --no-sync --encoding UTF8 --username "$PGUSER" --pwfile /tmp/password
    echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >>"$PGDATA/pg_hba.conf"
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"

    pg_ctl start --options "-c listen_addresses=''"
    [ "${POSTGRES_DB:-$PGUSER}" = postgres ] || createdb "${POSTGRES_DB:-$PGUSER}"
    pg_ctl stop
fi
exec "$@"
