# shellcheck shell=sh disable=SC2034
# Opens each of the other scripts. They run in the service's own image, with dash or busybox.
set -eu

volume=$1
shift
work=$volume/.jaco-upgrade
scratch=

# The settings of a synchronous standby and its primary. They are outside the volume, so that
# neither a copy of the data nor the next container waits for a standby.
pair_settings=/dev/shm/jaco.conf

fail() {
    echo "jaco: $*" >&2
    exit 1
}

# Prints the major version of the data in a folder, or nothing.
version_of() {
    [ ! -s "$1/PG_VERSION" ] || cat "$1/PG_VERSION"
}

# Prints the folders of the volume that have data, except those that an upgrade has set aside.
data_folders() {
    find "$volume" -mindepth 1 -maxdepth 7 \
        '(' -name base -o -name .jaco-upgrade -o -name '*.before-upgrade' ')' -prune \
        -o -path '*/global/pg_control' -print 2>/dev/null | sed 's|/global/pg_control$||'
}

# Fails if the server would create an empty database next to the data in the volume.
require_no_other_data() {
    found=$(data_folders | head -n 1)
    [ -z "$found" ] ||
        fail "the volume has data of PostgreSQL $(version_of "$found") in $found, and this is" \
            "version $PG_MAJOR with PGDATA=$PGDATA; use the image, the mount and the PGDATA" \
            "that wrote it, or restore a newer backup"
}

# Returns 0 for an entry of a data folder that the server writes, unlike its configuration.
is_data() {
    case ${1##*/} in
        PG_VERSION | base | global | postmaster.* | current_logfiles) ;;
        pg_*) [ -d "$1" ] ;;
        *) return 1 ;;
    esac
}

# Prints a variable of the image, or the file that its `_FILE` variable names.
setting() {
    if [ -n "$1" ]; then printf %s "$1"; elif [ -n "$2" ]; then cat "$2"; fi
}

is_root() {
    [ "$(id -u)" = 0 ]
}

# Gives paths to the server's user, whose ID differs between Debian and Alpine.
hand_over() {
    if is_root; then chown "$@"; fi
}

# Repairs the owner and the mode of a data folder, as the image's entrypoint would do later. A file
# that is mounted there may be read-only.
claim_data() {
    if is_root; then find "$1" ! -user postgres -exec chown -h postgres {} + 2>/dev/null || :; fi
    chmod 700 "$1" 2>/dev/null || :
}

as_server() {
    if is_root; then "$(command -v gosu || echo su-exec)" postgres "$@"; else "$@"; fi
}

# Prints a field of the control file, or nothing.
control() {
    LC_ALL=C as_server pg_controldata "$PGDATA" 2>/dev/null | sed -n "s/^$1: *//p"
}

# Replaces the settings of a pair with standard input.
write_pair_settings() {
    (umask 077 && cat >"$pair_settings.new")
    hand_over postgres "$pair_settings.new"
    mv "$pair_settings.new" "$pair_settings"
}

# Creates a private folder that is writable in a read-only container too, and names the current
# user, without which initdb and the single-user mode do not start.
prepare_tools() {
    scratch=$(mktemp -d /dev/shm/jaco.XXXXXX)
    hand_over postgres "$scratch"

    if ! id -un >/dev/null 2>&1; then
        echo "postgres:x:$(id -u):$(id -g)::$scratch:/bin/false" >"$scratch/passwd"
        for library in /usr/lib/libnss_wrapper.so /usr/lib/*/libnss_wrapper.so; do
            [ ! -e "$library" ] || export LD_PRELOAD="$library"
        done
        export NSS_WRAPPER_PASSWD="$scratch/passwd" NSS_WRAPPER_GROUP=/etc/group
    fi
    cd "$scratch"
}

# Runs the statements on standard input without a login or other clients. Takes a data folder and
# the server's arguments. The lock file of a server that was killed names a process of this script.
single_user() {
    folder=$1
    shift
    rm -f "$folder/postmaster.pid"
    as_server postgres --single "$@" -D "$folder" -c data_directory="$folder" -c exit_on_error=on \
        -c log_statement=none -c log_min_duration_statement=-1 -c log_min_error_statement=panic \
        -c log_checkpoints=off -c log_error_verbosity=terse -c synchronous_commit=local \
        -c pg_stat_statements.track_utility=off -c default_transaction_read_only=off \
        template1 >/dev/null
}
