# shellcheck shell=bash
# Uploads files. Django writes a file and a row, nginx serves the file, and Celery updates the row.
site=http://gallery.test

fetch() { http $site/ | contains release; }

store() { http --form "file=@-;filename=$1.txt" $site/ <<<"$1" | contains stored; }

verify() {
    local page
    page=$(http $site/)
    contains "release $RELEASE" <<<"$page"
    # shellcheck disable=SC2046 # One argument for each URL.
    http $(grep -o '^/media/[^ ]*' <<<"$page" | sed "s|^|$site|") | contains_keys "$@"

    # The worker has measured the newest upload, or does so within seconds.
    for _ in {1..10}; do
        http $site/ | contains "${*: -1}.txt 7" 2>/dev/null && return
        sleep 0.5
    done
    echo "the worker has not measured ${*: -1}" >&2
    return 1
}
