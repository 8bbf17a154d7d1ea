# shellcheck shell=sh disable=SC2154
# Reaches the primary from the container of its standby.

# The connection string has no password, so that it can be the argument of a program.
primary="host=$JACO_PRIMARY port=$JACO_PRIMARY_PORT user=jaco_standby dbname=postgres"
primary="$primary connect_timeout=5 tcp_user_timeout=30000 keepalives_idle=10"
export PGPASSWORD="$JACO_STANDBY_PASSWORD"
export PGOPTIONS='-c statement_timeout=0 -c log_statement=none -c role=none'
unset PGHOSTADDR PGSERVICE PGTARGETSESSIONATTRS

# Copies the files that are not in the write-ahead log. Prints a line for each that has changed.
copy_settings() {
    files=$(run_psql "$primary" <<'END'
SELECT name || ' ' || translate(encode(pg_read_binary_file(name), 'base64'), E'\n', '')
FROM (SELECT pg_ls_dir('.') UNION SELECT 'conf.d/' || pg_ls_dir('conf.d', true, false)) AS f(name)
WHERE name ~ '^(conf\.d/)?[[:alnum:]_.-]+\.(conf|crt|crl|key|password)$'
END
    )

    echo "$files" | while read -r name content; do
        file=$PGDATA/$name
        # shellcheck disable=SC2016
        if ! echo "$content" | base64 -d | as_server cmp -s - "$file"; then
            echo "$content" | base64 -d |
                as_server sh -c 'umask 077; mkdir -p "${1%/*}"; cat >"$1.new"; mv "$1.new" "$1"' \
                    sh "$file"
            echo "$name"
        fi
    done
}
