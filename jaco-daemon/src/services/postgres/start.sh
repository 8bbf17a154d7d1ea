# shellcheck shell=sh disable=SC2154
# Runs before the image's entrypoint: switches to converted data, and applies a new password.
#
# Takes `changed` if the deployment has had another password, the number of words before the
# server's arguments or `-` if those are unknown, and the container's command. Exits with 78 if the
# data lacks the position in JACO_REACHED, which is a system identifier and an offset in the log.

history=$1
skipped=$2
shift 2
if [ "$skipped" = - ]; then set --; else shift "$skipped"; fi

# Sets the old data aside, and moves the converted data to PGDATA. Continues after a crash.
switch_data() {
    old=$volume$(cat "$work/source")
    kept=$volume/$(cat "$work/kept")

    if [ ! -e "$work/switching" ]; then
        cmp -s "$old/global/pg_control" "$work/pg_control" ||
            fail "the data has changed since its conversion; deploy the old image, then this one"
        touch "$work/switching"
        sync -f "$volume"
    fi

    if [ ! -e "$work/cleared" ]; then
        mkdir -p "$kept"
        chmod 700 "$kept"
        for entry in "$old"/*; do
            if is_data "$entry"; then mv "$entry" "$kept"; fi
        done
        for entry in "$old"/*.conf "$old/jaco.password"; do
            [ -f "$entry" ] || continue
            cp "$entry" "$kept"
            [ "$old" = "$PGDATA" ] || rm -f "$entry" 2>/dev/null || :
        done
        hand_over -R postgres "$kept"
        sync -f "$volume"
        touch "$work/cleared"
        sync -f "$volume"
    fi

    mkdir -p "$PGDATA"
    for entry in "$work/data"/*; do
        target=$PGDATA/${entry##*/}
        [ ! -e "$entry" ] || [ -e "$target" ] || mv "$entry" "$target"
    done
    claim_data "$PGDATA"
    sync -f "$volume"
    rm "$work/ready"
    echo "jaco: switched to PostgreSQL $PG_MAJOR; the old data stays in $kept" >&2
}

finish_upgrade() {
    if [ -e "$work/ready" ]; then
        converted=$(cat "$work/ready")
        if [ "$converted" = "$PG_MAJOR" ]; then
            switch_data
        elif [ -e "$work/switching" ]; then
            fail "the switch to PostgreSQL $converted has begun; deploy that version to finish it"
        fi
    fi

    # The old version is about to take writes, which a conversion would lack.
    if [ -d "$work" ]; then
        rm -f "$work/ready"
        rm -rf "$work"
    fi
}

fingerprint() {
    digest=$(printf %s "$1$password" | sha256sum)
    echo "$1 ${digest%% *}"
}

# Records the password that the data has got. Backups and copies carry the record.
record_password() {
    fingerprint "$(cat /proc/sys/kernel/random/uuid)" >"$record.new"
    chmod 600 "$record.new"
    hand_over postgres "$record.new"
    mv "$record.new" "$record"
}

# Prints an SQL expression for any text, without the need to quote it.
sql_text() {
    hex=$(printf %s "$1" | od -An -v -tx1 | tr -d ' \n')
    echo "convert_from(decode('$hex', 'hex'), getdatabaseencoding())"
}

set_password() {
    role=$(setting "${POSTGRES_USER:-}" "${POSTGRES_USER_FILE:-}")
    role=${role:-postgres}

    prepare_tools
    claim_data "$PGDATA"

    # The image ignores a later POSTGRES_USER, so the password is then that of the first one.
    single_user "$PGDATA" "$@" <<END || fail "cannot set the new POSTGRES_PASSWORD"
DO \$\$ BEGIN EXECUTE format('ALTER ROLE %I PASSWORD %L', \
(SELECT rolname FROM pg_authid WHERE rolname = $(sql_text "$role") OR oid = 10 \
ORDER BY oid DESC LIMIT 1), $(sql_text "$password")); END \$\$
END
    rm -rf "$scratch"
    echo "jaco: applied the new POSTGRES_PASSWORD" >&2
}

# A password that was set with SQL stays until POSTGRES_PASSWORD changes.
apply_password() {
    if [ -s "$record" ]; then
        read -r salt _ <"$record"
        [ "$(fingerprint "$salt")" != "$(cat "$record")" ] || return 0
    elif [ "$history" != changed ]; then
        record_password 2>/dev/null || :
        return 0
    fi

    set_password "$@"
    record_password
}

# Makes the data of a standby that of a primary, once the server has replayed all of its log.
promote_standby_data() {
    [ ! -e "$PGDATA/standby.signal" ] || mv "$PGDATA/standby.signal" "$PGDATA/recovery.signal"

    if [ -e "$PGDATA/recovery.signal" ]; then
        printf '%s\n' "restore_command = 'false'" 'hot_standby = off' | write_pair_settings
        echo "jaco: promoting the data of a standby" >&2
    else
        rm "$PGDATA/jaco.standby"
    fi
}

# Returns 0 unless the data is empty, or its log ends before that position. Converted data has
# another system identifier.
has_reached() {
    [ -n "$(version_of "$PGDATA")" ] || return
    [ "$(version_of "$PGDATA")" = "$PG_MAJOR" ] || return 0
    claim_data "$PGDATA"
    [ "$(control 'Database system identifier')" = "${JACO_REACHED% *}" ] || return 0

    end=${JACO_REACHED#* }
    start=$(control 'Latest checkpoint location')
    [ "$((0x${start%/*} << 32 | 0x${start#*/}))" -ge "$end" ] ||
        as_server pg_waldump --quiet --path "$PGDATA/pg_wal" --start "$start" \
            --timeline "$(control "Latest checkpoint's TimeLineID")" \
            --end "$(printf %X/%X "$((end >> 32))" "$((end & 0xffffffff))")"
}

finish_upgrade
if [ -n "${JACO_REACHED:-}" ] && ! has_reached; then
    [ -n "$(version_of "$PGDATA")" ] || require_no_other_data
    echo "jaco: this data lacks commits that the database has had" >&2
    exit 78
fi
[ ! -e "$PGDATA/jaco.standby" ] || promote_standby_data

record=$PGDATA/jaco.password
password=$(setting "${POSTGRES_PASSWORD:-}" "${POSTGRES_PASSWORD_FILE:-}")
version=$(version_of "$PGDATA")

if [ -z "$version" ]; then
    require_no_other_data

    # initdb needs an empty folder, so the record follows once a server has started.
    if [ -n "$password" ] && [ "$skipped" != - ]; then
        (
            until [ -s "$PGDATA/postmaster.opts" ]; do sleep 1; done
            record_password || :
        ) >/dev/null 2>&1 &
    fi
elif [ "$version" != "$PG_MAJOR" ]; then
    echo "jaco: this is PostgreSQL $PG_MAJOR, and the data is that of $version; deploy an image" \
        "of $version, or restore a newer backup" >&2
elif [ -n "$password" ] && [ ! -e "$PGDATA/standby.signal" ] &&
    [ ! -e "$PGDATA/recovery.signal" ]; then
    apply_password "$@"
fi
