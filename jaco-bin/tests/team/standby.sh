# shellcheck shell=bash
# shellcheck disable=SC2154,SC2016 # run.sh sets `tests`, and the containers expand these variables.
# A PostgreSQL with a synchronous standby, with the commands of its guide.

# shellcheck source=/dev/null
source "$tests/team/wal.sh"

primary() { jaco volume status shop | awk '$1 == "shop/db" {print $2}'; }

standby() { jaco volume status shop | grep -o '[^ ]*, synchronous' | cut -d, -f1; }

await_standby() { eventually prints ', synchronous' jaco volume status shop; }

ask_for_standby() { guide failover yaml 1 >>jaco.yaml; }

started_at() { sql -c 'SELECT pg_postmaster_start_time()'; }

# Runs a command that must make the standby the primary, while every page is answered.
switches_over() {
    local successor
    await_standby
    successor=$(standby)

    touch ~/load
    while [[ -e ~/load ]]; do get https://shop.example.com || echo failed; done >~/pages 2>&1 &
    "$@"
    rm ~/load
    wait $!

    prints "^$successor\$" primary
    prints '^[0-9]+ rows$' sort --unique ~/pages
    await_standby
}

life() {
    local before node
    deploy_shop 18 /var/lib/postgresql
    before=$(started_at)

    ask_for_standby
    sql -c "ALTER SYSTEM SET synchronous_commit = local" -c 'SELECT pg_reload_conf()'
    follow failover 1
    eventually prints 'has one copy.*synchronous_commit is off or local' jaco status shop
    sql -c 'ALTER SYSTEM RESET synchronous_commit' -c 'SELECT pg_reload_conf()'
    await_standby
    [[ $(started_at) == "$before" ]]
    expect '*' 'within seconds, with every commit' jaco plan --lose "$(primary)"
    omits jaco_standby_ jaco exec shop/db -- sh -c 'cat "$PGDATA"/*.conf'

    # A standby needs the higher limit first, and does not start with the lower one.
    sql -c 'CREATE UNLOGGED TABLE cache AS SELECT 1' -c 'ALTER SYSTEM SET max_connections = 150'
    switches_over jaco restart shop/db
    prints '^150.0$' sql -c 'SHOW max_connections' -c 'SELECT count(*) FROM cache'
    sed -i 's/=pg_stat_statements/& -c max_connections=200/' compose.yaml
    switches_over jaco deploy
    sed -i 's/max_connections=200/max_connections=50/' compose.yaml
    jaco deploy
    prints '^50$' sql -c 'SHOW max_connections'

    add 1 -c "ALTER SYSTEM SET work_mem = '7MB'"
    await_standby
    sleep 12
    switches_over follow failover 2
    prints 7MB sql -c 'SHOW work_mem'
    node=$(primary)
    switches_over jaco node drain "$node"
    [[ $(standby) != "$node" ]]
    jaco node undrain "$node"

    jaco env set shop DATABASE_PASSWORD=second-secret --apply
    switches_over jaco volume move shop/db
    accepts second-secret
    jaco stop shop
    jaco start shop
    await_standby
    has_rows 1001

    before=$(started_at)
    sed -i 's/standby: sync/standby: off/' jaco.yaml
    jaco deploy
    add 1
    eventually prints '^0$' sql -c "SELECT count(*) FROM pg_roles WHERE rolname = 'jaco_standby'"
    eventually prints '^1$' eval "jaco volume list shop | grep -c '^shop/db '"
    [[ $(started_at) == "$before" ]]
}

new_data() {
    local before
    deploy_archived 14 /var/lib/postgresql/data
    ask_for_standby
    jaco deploy
    switches_over jaco volume move shop/db

    # The new timeline gets a stream of its own, and no copy waits for a standby.
    eventually window
    jaco backup create shop
    add 1
    before=$(now)
    add 1
    prints INSERT jaco exec shop/db --at "$before" -- \
        psql -U postgres -c 'INSERT INTO orders VALUES (0)'
    jaco backup restore shop/db --at "$before"
    switches_over jaco volume move shop/db
    has_rows 1001

    sed -i s/postgres:14/postgres:15/ compose.yaml
    jaco deploy
    switches_over jaco restart shop/db
    prints '^15' sql -c 'SHOW server_version'
    jaco rollback shop --data
    switches_over jaco volume move shop/db
    prints '^14' sql -c 'SHOW server_version'
    has_rows 1001
}

before_loss() {
    write_project 15 /var/lib/postgresql/data
    ask_for_standby
    sed -i "s/name: web,/& placement: hosts, hosts: [$(node_of "${NODES%% *}")],/" jaco.yaml
    jaco env set shop DATABASE_PASSWORD=first-secret
    jaco deploy
    sql -c 'CREATE TABLE orders (id serial)'
    await_standby
    jaco volume move shop/db --to "$(node_of "${NODES##* }")" || true
    await_standby
    add 1000
    # A database that is smaller than its log would be copied, not rewound.
    for number in $(seq 12); do sql -c "CREATE DATABASE filler_$number STRATEGY file_copy"; done

    # This client sends nothing while it waits, and the next one has resolved the name only once.
    jaco exec shop/web -- sh -c 'psql -h db -Atc "SELECT inet_server_addr()" postgres >/tmp/address
        (psql -h db -c "SELECT pg_sleep(3600)" postgres; echo reset) >/tmp/waiting 2>&1 &'
    eventually prints PgSleep sql -c 'SELECT wait_event FROM pg_stat_activity'
}

after_loss() {
    eventually prints reset jaco exec shop/web -- cat /tmp/waiting
    prints INSERT jaco exec shop/web -- \
        sh -c 'psql -h "$(cat /tmp/address)" -c "INSERT INTO orders DEFAULT VALUES" postgres'
    prints '1001 rows' get https://shop.example.com
    prints 'has one copy' jaco status shop
    prints failover jaco audit
}
