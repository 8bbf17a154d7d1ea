# shellcheck shell=sh disable=SC3012
# The `restore_command` of a replay. Takes the folder that the worker fills, the size of a segment,
# the name of one and the path for it. If it fails, the server looks in its own pg_wal.

log=$1 bytes=$2 name=$3 path=$4

# The last segment is incomplete. The backup's own may be longer, and has no later commit.
copy_segment() {
    size=$(wc -c <"$1")
    if [ "$size" = "$bytes" ]; then
        cp "$1" "$path"
    else
        { cat "$1"; tail -c +$((size + 1)) "pg_wal/$name"; cat /dev/zero; } 2>/dev/null |
            head -c "$bytes" >"$path"
    fi
}

case $name in *.history) exit 1 ;; esac

while :; do
    has_ended=
    [ ! -e "$log/end" ] || has_ended=1

    for segment in "$log"/0*; do
        [ -e "$segment" ] || break
        [ ! "${segment##*/}" \> "$name" ] || exit 1

        if [ "${segment##*/}" = "$name" ]; then
            # A higher status ends the recovery with an error, instead of ending the log.
            copy_segment "$segment" || exit 126
            exec rm -f "$segment"
        fi
        rm -f "$segment"
    done

    [ -z "$has_ended" ] || exit 1
    sleep 0.02
done
