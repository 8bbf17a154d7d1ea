# shellcheck shell=bash
# shellcheck disable=SC2016 # Compose and the containers expand these variables.
# Major upgrades and new passwords of PostgreSQL, with the commands of their guide.

# Writes a shop whose page shows the rows of its database: write_project <major> <mount>.
write_project() {
    cat >jaco.yaml <<END
deployment: shop
environment: [cluster]
services: [{name: web, disposable: [/var/lib/postgresql/data]}]
routes: [{domain: shop.example.com, service: web, port: 80}]
END
    cat >page <<'END'
#!/bin/sh
rows=$(psql -h db -Atc 'SELECT count(*) FROM orders' postgres) || echo 'Status: 500 Failed'
printf '\n%s rows\n' "$rows"
END
    chmod +x page
    cat >compose.yaml <<END
volumes: {db: {}}
services:
  web:
    image: $REGISTRY/client:1
    command: httpd -f -h /www
    environment:
      PGUSER: \${APP_USER:-postgres}
      PGPASSWORD: \${APP_PASSWORD:-\$DATABASE_PASSWORD}
    volumes: ['./page:/www/cgi-bin/index.cgi:ro']
    depends_on: {db: {condition: service_healthy}}
    healthcheck: {test: 'psql -h db -c "" postgres', interval: 1s}
    stop_signal: SIGKILL
  db:
    image: $REGISTRY/postgres:$1
    command: -c shared_preload_libraries=pg_stat_statements
    environment: {${DATA:-}POSTGRES_PASSWORD: \$DATABASE_PASSWORD}
    volumes: ['db:$2']
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 1m}
END
}

sql() { jaco exec shop/db -- psql -U postgres -At -v ON_ERROR_STOP=1 "$@"; }

accepts() { jaco exec shop/web -- env PGPASSWORD="$1" psql -h db -U postgres -c '' postgres; }

deploy_shop() {
    write_project "$@"
    jaco env set shop DATABASE_PASSWORD=first-secret
    jaco deploy
    sql -c 'CREATE TABLE orders (id serial)' \
        -c 'INSERT INTO orders SELECT FROM generate_series(1, 1000)'
    eventually prints '1000 rows' get https://shop.example.com
}

upgrades() {
    local before
    set_store
    deploy_shop 14 /var/lib/postgresql/data
    sql -c 'CREATE ROLE clerk' -c 'CREATE DATABASE "odd name=" OWNER clerk' \
        -c "ALTER SYSTEM SET work_mem = '7MB'"
    sql <<'END'
CREATE TABLE changes (tag text);
CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM orders;
CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql
    AS 'BEGIN INSERT INTO public.changes VALUES (tg_tag); END';
CREATE EVENT TRIGGER noted ON ddl_command_end EXECUTE FUNCTION note();
END

    jaco backup create shop
    before=$(date --utc +%FT%TZ --date '1 second')

    # The new version lacks this setting, so the old one returns.
    sql -c "ALTER SYSTEM SET stats_temp_directory = 'pg_stat_tmp'"
    write_project 15 /var/lib/postgresql/data
    expect 4 stats_temp_directory jaco deploy
    eventually prints '^14' sql -c 'SHOW server_version'
    sql -c 'ALTER SYSTEM RESET stats_temp_directory' -c 'INSERT INTO orders DEFAULT VALUES'

    sed -i 's|=pg_stat_statements|& -c data_directory=/srv|' compose.yaml
    expect 4 'data_directory is set' jaco deploy
    eventually prints '^14' sql -c 'SHOW server_version'

    write_project 15 /var/lib/postgresql/data
    jaco deploy
    prints '^15' sql -c 'SHOW server_version'
    prints '1001 rows' get https://shop.example.com
    prints t sql -c "SELECT has_schema_privilege('clerk', 'public', 'CREATE')"
    prints unchanged jaco deploy

    sed -i 's/=pg_stat_statements/& -c max_connections=50/' compose.yaml
    jaco deploy
    fails 'restore the entire deployment' jaco backup restore shop/db --at "$before"

    write_project 14 /var/lib/postgresql/data
    fails 'rollback shop --data' jaco deploy
    write_project 18 /var/lib/postgresql/data
    fails 'change its mount' jaco deploy

    write_project 18 /var/lib/postgresql
    follow postgresql 1
    prints '^18.*7MB.*odd name=.*1002' sql -c 'SHOW server_version' -c 'SHOW work_mem' \
        -c 'SELECT datname FROM pg_database' -c 'INSERT INTO orders DEFAULT VALUES RETURNING id'
    prints '1002 rows' get https://shop.example.com

    follow postgresql 2
    jaco restart shop/db
    fails --data jaco rollback shop
    fails 'cannot read its data' jaco rollback shop --old-values
    follow postgresql 3
    prints '^15' sql -c 'SHOW server_version'
    prints '1001 rows' get https://shop.example.com
}

passwords() {
    local before
    set_store
    DATA='PGDATA: /var/lib/postgresql/a/b/c, ' deploy_shop 18 /var/lib/postgresql
    jaco backup create shop

    follow postgresql 4
    prints '1000 rows' get https://shop.example.com
    fails 'authentication failed' accepts first-secret

    jaco backup restore shop/db --accept-loss db
    accepts second-secret
    fails 'authentication failed' accepts first-secret

    sql -c 'CREATE ROLE shop' -c 'ALTER TABLE orders OWNER TO shop' \
        -c "CREATE ROLE shop_1 LOGIN PASSWORD 'one' IN ROLE shop"
    jaco env set shop APP_USER=shop_1 APP_PASSWORD=one --apply

    jaco backup create shop
    before=$(date --utc +%FT%TZ --date '1 second')
    sleep 2

    touch ~/load
    while [[ -e ~/load ]]; do get https://shop.example.com || echo failed; done >~/pages 2>&1 &
    follow postgresql 5
    rm ~/load
    wait $!
    prints '^1000 rows$' sort --unique ~/pages

    fails 'drop the logins' jaco backup restore shop/db --at "$before"

    # The image would ignore the new user, and start empty without its PGDATA.
    sed -i 's|POSTGRES_PASSWORD|POSTGRES_USER: ghost, &|' compose.yaml
    jaco deploy
    jaco env set shop DATABASE_PASSWORD=third-secret --apply
    accepts third-secret
    sed -i 's|PGDATA: [^,]*, ||' compose.yaml
    expect 4 'the volume has data' jaco deploy
    eventually prints '1000 rows' get https://shop.example.com

    sql -c "ALTER ROLE postgres PASSWORD 'by-hand'"
    jaco restart shop/db --recreate
    accepts by-hand
}
