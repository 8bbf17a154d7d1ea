# shellcheck shell=sh disable=SC2154,SC2034
# The second step of an upgrade, in the old image: dumps the data, and counts its rows.

[ -s "$work/wanted" ] && [ ! -e "$work/ready" ] && [ -n "${PG_MAJOR:-}" ] || exit 0
wanted=$(cat "$work/wanted")
[ "$wanted" != "$PG_MAJOR" ] || exit 0

old=$PGDATA
if [ "$(version_of "$old")" != "$PG_MAJOR" ]; then
    old=$(data_folders | while read -r folder; do
        [ "$(version_of "$folder")" != "$PG_MAJOR" ] || echo "$folder"
    done)
fi
[ -n "$old" ] || exit 0

refuse() {
    fail "cannot convert PostgreSQL $PG_MAJOR to $wanted, and the data is unchanged: $*"
}

refuse_rows() {
    rows=$(sql --command "SELECT string_agg(name::text, ', ') FROM ($1) AS found (name)")
    [ -z "$rows" ] || refuse "$2: $rows"
}

begin
kept=postgres-$PG_MAJOR.before-upgrade

[ -d "$old" ] || refuse "several folders have data of that version: $old"
[ "${PG_MAJOR%%.*}" -lt "${wanted%%.*}" ] ||
    refuse "only \`jaco rollback --data\` returns to an older version"
[ ! -e "$volume/$kept" ] || refuse "remove $volume/$kept, which is from an earlier upgrade"
[ ! -e "$old/standby.signal" ] || refuse "it is a standby"
[ ! -L "$old/pg_wal" ] || refuse "its write-ahead log is outside the data folder"

claim_data "$old"

# POSTGRES_USER may have changed since the first start.
echo "COPY (SELECT rolname FROM pg_authid WHERE oid = 10) TO '$scratch/superuser'" |
    single_user "$old" "$@"
cp "$scratch/superuser" "$work/superuser"
PGUSER=$(cat "$work/superuser")
export PGUSER PGDATABASE=template1

start_server "$old" "$@"

refuse_rows 'SELECT spcname FROM pg_tablespace WHERE oid >= 16384' 'it has tablespaces'
refuse_rows 'SELECT gid FROM pg_prepared_xacts' 'commit or roll back its prepared transactions'
refuse_rows 'SELECT subname FROM pg_subscription' 'drop its subscriptions'
refuse_rows 'SELECT slot_name FROM pg_replication_slots' \
    'drop its replication slots with pg_drop_replication_slot'

sql >"$work/locale" <<'END'
SELECT unnest(ARRAY[pg_encoding_to_char(encoding), datcollate, datctype]::text[])
FROM pg_database WHERE datname = 'template0'
END

# initdb creates the superuser. From version 16, a grantor must hold the role that it grants.
pg_dumpall --globals-only --file "$work/all-roles.sql"
grantors=
[ "${PG_MAJOR%%.*}" -ge 16 ] || grantors='s/^\(GRANT .*\) GRANTED BY .*;$/\1;/'
grep -vxF "$(sql --command "SELECT format('CREATE ROLE %I;', current_user)")" \
    "$work/all-roles.sql" | sed "$grantors" >"$work/roles.sql"

mkdir "$work/databases"
databases=$(sql --command "SELECT oid FROM pg_database WHERE datname <> 'template0'")
for id in $databases; do
    PGDATABASE=$(sql --dbname template1 --command "SELECT datname FROM pg_database WHERE oid = $id")
    dump=$work/databases/$id
    echo "jaco: dumping $PGDATABASE" >&2

    refuse_rows "SELECT extname FROM pg_extension WHERE extname IN ('citus', 'timescaledb')" \
        'these extensions have their own procedure'
    pg_dump --create --format directory --jobs "$jobs" --compress 1 --no-sync --file "$dump"
    printf %s "$PGDATABASE" >"$dump/name"
    inventory >"$dump/inventory"

    # This was the default until version 14, so the dump omits it.
    sql >"$dump/after.sql" <<'END'
SELECT 'GRANT CREATE ON SCHEMA public TO PUBLIC;' FROM pg_catalog.pg_namespace
WHERE nspname = 'public' AND pg_catalog.has_schema_privilege('public', oid, 'CREATE')
END
done

stop_server
cp "$old/global/pg_control" "$work/pg_control"
echo "${old#"$volume"}" >"$work/source"
sync -f "$volume"
echo "$kept" >"$work/kept"
is_done=yes
