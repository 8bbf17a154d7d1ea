# shellcheck shell=bash
# Signs a guest book. Each signature is a row.
site=http://guests.test/

prepare() { http --request PUT $site; }

fetch() { http $site | contains release; }

store() { http --data "name=$1" $site | contains release; }

verify() {
    http $site | contains "release $RELEASE"
    http $site | contains_keys "$@"
}
