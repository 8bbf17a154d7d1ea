# shellcheck shell=bash
# A project that has run under docker compose keeps its data, and then its host name.

inside() { jaco exec shop/db -- sh -c "$1"; }

main() {
    local project=com.docker.compose.project outside=/var/tmp/jaco-moving-$$
    mkdir -p uploads
    printf 'picture\0' >uploads/file
    cat >compose.yaml <<END
services:
  db:
    image: $REGISTRY/sleep:1
    stop_signal: SIGKILL
    volumes: ['db:/var/lib/mysql', './uploads:/uploads', '$outside:/outside']
volumes: {db: {}}
END

    docker volume create --label $project=shop --label com.docker.compose.volume=db shop_db
    docker run --detach --name shop-db-1 --network none --volume shop_db:/db \
        --label $project=shop --label "$project.working_dir=$PWD" \
        --label com.docker.compose.container-number=1 "$REGISTRY/sleep:1"
    docker exec shop-db-1 sh -c 'echo rows >/db/table'

    fails 'compose stop.*import shop/./uploads ./uploads.*import shop/db /' jaco deploy
    omits shared cat jaco.yaml
    docker kill shop-db-1
    jaco volume import shop/./uploads ./uploads
    docker cp shop-db-1:/db ../db
    jaco volume import shop/db ../db
    jaco deploy
    prints 'rows.*picture' inside 'cat /var/lib/mysql/table; head -c 7 /uploads/file'
    prints shop-db-1_compose docker ps --all

    fails 'db is a database' jaco scale shop/db=2
    jaco restart --wait
    prints shop-db-2 docker ps
    prints '^shop-db-1$' inside hostname

    fails 'jaco stop shop/db' jaco volume forget "shop/$outside"
    jaco stop --wait
    rmdir "$outside"
    jaco start --no-wait
    eventually prints 'does not exist' jaco why shop/db
    prints '"volume"' jaco volume forget "shop/$outside" -o json
    eventually prints ACTIVE jaco status
    rmdir "$outside"
}
