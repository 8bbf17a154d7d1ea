# shellcheck shell=bash
# A project that has run under docker compose keeps its data, and then its host name.

inside() { jaco exec shop/db -- sh -c "$1"; }

main() {
    local name project=com.docker.compose.project outside=/var/tmp/jaco-moving-$$
    mkdir -p uploads "$outside"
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
    docker run --detach --name shop-db-1 --network none --stop-signal KILL \
        --volume shop_db:/var/lib/mysql \
        --label $project=shop --label "$project.working_dir=$PWD" \
        --label com.docker.compose.container-number=1 --label com.docker.compose.service=db \
        "$REGISTRY/sleep:1"
    docker exec shop-db-1 sh -c 'echo rows >/var/lib/mysql/table'

    name=$(docker exec shop-db-1 hostname)
    fails 'copy folder ./uploads.*copy volume db.*--move-in' jaco deploy
    omits shared cat jaco.yaml
    fails 'it has: ./uploads, db' jaco volume import shop/pictures ./uploads
    jaco deploy --move-in
    prints 'rows.*picture' inside 'cat /var/lib/mysql/table; head -c 7 /uploads/file'
    prints shop-db-1_compose docker ps --all

    fails 'db is a database' jaco scale shop/db=2
    jaco restart --wait
    prints shop-db-2 docker ps
    prints "^$name\$" inside hostname

    inside 'echo kept >/outside-any-mount'
    docker kill shop-db-2
    eventually prints kept inside 'cat /outside-any-mount'

    fails 'jaco stop shop/db' jaco volume forget "shop/$outside"
    jaco stop --wait
    rmdir "$outside"
    jaco start --no-wait
    eventually prints 'does not exist' jaco why shop/db
    prints '"volume"' jaco volume forget "shop/$outside" -o json
    eventually prints ACTIVE jaco status

    prints '"folder"' jaco move-out ../out -o json
    prints rows cat ../out/jaco-volumes/db/table
    prints "hostname: .?$name" cat ../out/compose.yaml
    rmdir "$outside"
}
