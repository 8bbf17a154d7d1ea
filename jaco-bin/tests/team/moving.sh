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

    docker volume create --label $project=live --label com.docker.compose.volume=db live_db
    fails 'no volume db.*COMPOSE_PROJECT_NAME=live' jaco deploy --move-in
    fails 'copy volume db.*--move-in' env COMPOSE_PROJECT_NAME=live jaco deploy
    docker volume rm live_db

    docker volume create --label $project=shop --label com.docker.compose.volume=db shop_db
    docker run --detach --name shop-db-1 --network none --stop-signal KILL \
        --volume shop_db:/var/lib/mysql --restart on-failure:3 \
        --label $project=shop --label "$project.working_dir=$PWD" \
        --label com.docker.compose.container-number=1 --label com.docker.compose.service=db \
        "$REGISTRY/sleep:1"
    docker exec shop-db-1 sh -c 'echo rows >/var/lib/mysql/table'

    name=$(docker exec shop-db-1 hostname)
    fails 'copy folder ./uploads.*copy volume db.*--move-in' jaco deploy
    omits shared cat jaco.yaml
    fails 'it has: ./uploads, db' jaco volume import shop/pictures ./uploads
    docker create --name backup --volume "$PWD/uploads:/saved:ro" "$REGISTRY/sleep:1"
    fails 'backup mounts ./uploads too' jaco deploy --move-in
    docker rm backup
    jaco deploy --move-in
    prints 'rows.*picture' inside 'cat /var/lib/mysql/table; head -c 7 /uploads/file'
    prints '^no$' docker inspect --format '{{.HostConfig.RestartPolicy.Name}}' shop-db-1_compose

    docker start shop-db-1_compose
    eventually prints 'old stack of shop.*shop-db-1_compose' jaco status
    docker stop shop-db-1_compose
    eventually omits 'old stack' jaco status

    fails 'db is a database' jaco scale shop/db=2 --yes
    jaco restart --recreate --wait
    prints shop-db-2 docker ps
    prints "^$name\$" inside hostname

    inside 'echo kept >/outside-any-mount'
    docker kill shop-db-2
    eventually prints kept inside 'cat /outside-any-mount'
    jaco restart --wait
    jaco stop
    jaco start
    prints kept inside 'cat /outside-any-mount'

    echo edit >uploads/settings
    jaco deploy
    prints edit inside 'cat /uploads/settings'

    mkdir later
    printf 'added\0' >later/file
    sed -i "s|volumes: \[|&'./later:/later', |" compose.yaml
    echo 'services: [{name: db, binds: {./later: data}}]' >>jaco.yaml
    fails 'copy folder ./later.*--move-in' jaco deploy
    jaco deploy --move-in
    prints added inside 'head -c 5 /later/file'

    fails 'jaco stop shop/db' jaco volume forget "shop/$outside"
    jaco stop --wait
    rmdir "$outside"
    jaco start --no-wait
    eventually prints 'does not exist' jaco why shop/db
    prints '"volume"' jaco volume forget "shop/$outside" -o json
    eventually prints ACTIVE jaco status

    prints '"folder"' jaco move-out ../out -o json
    prints rows cat ../out/jaco-volumes/db/table
    prints 'sleep:1@sha256' cat ../out/compose.yaml
    prints "hostname: .?$name" cat ../out/compose.yaml

    # Either side can have the newer data now, although no container runs.
    fails 'the cluster has its own ./later' jaco deploy

    printf '\0' >../out/jaco-volumes/db/binary
    (cd ../out && jaco validate)
    rmdir "$outside"
}
