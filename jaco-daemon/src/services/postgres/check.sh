# shellcheck shell=sh disable=SC2154
# The first step of an upgrade, in the new image: asks for a dump if the volume has other data.

[ -x "$volume" ] ||
    fail "user $(id -u) cannot read $volume; if the new image has another user ID, remove \`user\`"

[ ! -e "$work/switching" ] || [ ! -e "$work/ready" ] || exit 0
rm -rf "$work"

if [ -z "${PG_MAJOR:-}" ]; then
    [ ! -s "$volume/PG_VERSION" ] || [ "${PGDATA:-$volume}" = "$volume" ] ||
        fail "the data is in $volume, and this image expects it in $PGDATA"
    exit 0
fi

data_folders | while read -r folder; do
    [ "$(version_of "$folder")" != "$PG_MAJOR" ] || continue

    case $PGDATA/ in
        "$volume"/*) ;;
        *) fail "PostgreSQL $PG_MAJOR keeps its data in $PGDATA, which is outside the volume at" \
            "$volume; mount the volume at /var/lib/postgresql" ;;
    esac
    [ "$PGDATA" = "$volume" ] || ! grep -qF " $PGDATA " /proc/self/mountinfo ||
        fail "the image has a volume of its own at $PGDATA; mount yours there"

    mkdir -p "$work"
    echo "$PG_MAJOR" >"$work/wanted"
done
