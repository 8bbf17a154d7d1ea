# shellcheck shell=bash
# Casts votes. Each vote is a member of a set in Redis.
site=http://votes.test

fetch() { http $site/ | contains release; }

store() { http --data '' "$site/$1" | contains counted; }

verify() {
    http $site/ | contains "release $RELEASE"
    http $site/ | contains_keys "$@"
}
