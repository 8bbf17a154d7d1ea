# shellcheck shell=sh disable=SC2154,SC2034
# The last step of an upgrade, in the new image: loads the dump next to the old data, and compares
# the rows. The service's next start switches to the result.

[ -n "${PG_MAJOR:-}" ] || exit 0

if [ -e "$work/ready" ] && [ "$(cat "$work/ready")" = "$PG_MAJOR" ]; then
    exit 0
elif [ -e "$work/switching" ]; then
    fail "the switch to PostgreSQL $(cat "$work/ready") has begun; deploy that version to finish it"
elif [ ! -s "$work/kept" ]; then
    rm -rf "$work"
    [ "$(version_of "$PGDATA")" = "$PG_MAJOR" ] || require_no_other_data
    exit 0
fi

begin
old=$volume$(cat "$work/source")
new=$work/data
[ "$old" = "$PGDATA" ] || [ ! -e "$PGDATA/PG_VERSION" ] ||
    fail "$PGDATA has other data than that in $old; remove the one that is outdated"

{ read -r encoding && read -r collation && read -r characters; } <"$work/locale"
PGUSER=$(cat "$work/superuser")
export PGUSER PGDATABASE=template1

rm -rf "$new"
as_server initdb --pgdata "$new" --username "$PGUSER" --auth reject --no-sync \
    --encoding "$encoding" --lc-collate "$collation" --lc-ctype "$characters" >/dev/null

# The configuration, its certificates and the record of the password.
for entry in "$old"/*; do
    case $PGDATA/ in "$entry"/*) continue ;; esac
    case $entry in *.before-upgrade | */lost+found) continue ;; esac
    is_data "$entry" || cp -Rp "$entry" "$new"
done
hand_over -R postgres "$new"

# The private server overrides these paths, but the service's own will use them.
for name in data_directory hba_file ident_file; do
    path=$(as_server postgres -D "$new" "$@" -C $name) ||
        fail "PostgreSQL $PG_MAJOR does not start with these settings"

    case $name:$path/ in
        *:"$new"/* | *:"$PGDATA"/*) ;;
        *_file:*) [ -f "$path" ] && [ "${path%/*}" != "$old" ] ;;
        *) false ;;
    esac || fail "$name is set to $path, and the data moves to $PGDATA; change that setting"
done

# An event trigger must not fire for the rest of the load.
PGOPTIONS="$PGOPTIONS -c session_replication_role=replica"
start_server "$new" "$@" -c archive_mode=off -c fsync=off -c full_page_writes=off

# The dump creates postgres and template1 again, with their settings and contents.
sql --command 'CREATE DATABASE "jaco upgrade" TEMPLATE template0'
PGDATABASE='jaco upgrade'
sql --command 'ALTER DATABASE template1 IS_TEMPLATE false' --command 'DROP DATABASE template1' \
    --command 'DROP DATABASE postgres' --file "$work/roles.sql" >/dev/null

for dump in "$work/databases"/*; do
    PGDATABASE=$(cat "$dump/name")
    echo "jaco: loading $PGDATABASE" >&2

    pg_restore --create --exit-on-error --jobs "$jobs" --dbname 'jaco upgrade' "$dump"
    sql --file "$dump/after.sql" --command ANALYZE
    inventory >"$dump/loaded"
    cmp -s "$dump/inventory" "$dump/loaded" ||
        fail "the converted $PGDATABASE differs from the original, which is unchanged, in:" \
            "$(sort "$dump/inventory" "$dump/loaded" | uniq -u | head -n 6)"
done

sql --dbname template1 --command 'DROP DATABASE "jaco upgrade"'
stop_server

sync -f "$volume"
echo "$PG_MAJOR" >"$work/ready.new"
mv "$work/ready.new" "$work/ready"
is_done=yes
rm -rf "$work/databases"
echo "jaco: converted the data to PostgreSQL $PG_MAJOR, and compared the rows of all tables" >&2
