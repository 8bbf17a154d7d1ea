# shellcheck shell=bash
# Pushes samples with the remote write protocol, and runs queries.
site=http://metrics.test

query() { http "$site/api/v1/query" --data-urlencode "query=$1"; }

fetch() { query 'count(up)' | contains success; }

store() {
    python3 -IS sample.py "$1" |
        http "$site/api/v1/write" --header 'Content-Encoding: snappy' --data-binary @-
}

verify() {
    http "$site/api/v1/status/flags" | contains "release-$RELEASE"
    query 'last_over_time(pushed[1h])' | contains_keys "$@"
    query 'min(up) == 1' | contains '"1"'
}
