# shellcheck shell=bash
# shellcheck disable=SC2016 # The containers expand these variables.
# The commands of the guides, read from their pages, and the effect of each.

# Prints the first `sh` block that contains a text: block <page> <text>.
block() {
    local number=1 text
    while text=$(guide "$1" sh "$number") && [[ -n $text ]]; do
        [[ $text != *"$2"* ]] || { echo "$text" && return; }
        number=$((number + 1))
    done
    echo "$1.md has no block with \"$2\"" >&2
    return 1
}

# Runs that block, and keeps its output for `shown`: run_block <page> <text> [sed script].
run_block() {
    local text
    text=$(block "$1" "$2" | sed "${3:-}") || return
    bash -eo pipefail -c "$text" | tee ~/output
}

# Runs only the line with the text, so that its effect can be checked before the next line.
run_line() { run_block "$1" "$2" "\\%$2%!d; ${3:-}"; }

shown() { prints "$1" cat ~/output; }

inside() { jaco exec "shop/$1" -- sh -c "$2"; }

# Prints a service that starts and stops quickly: service <name> <keys>.
service() {
    echo "  $1: {$2, stop_signal: SIGKILL, deploy: {update_config: {monitor: 1s}},"
    echo "    healthcheck: {test: 'true', interval: 1s}}"
}

write_manage_py() {
    printf '#!/bin/sh\necho "managed $* DEBUG=$DEBUG"\n' >manage.py
    chmod +x manage.py
}

write_database() {
    echo 'deployment: shop' >jaco.yaml
    printf 'volumes: {db: {}}\nservices:\n' >compose.yaml
    service db "image: '$REGISTRY/sleep:1', volumes: ['db:/data']" >>compose.yaml
}

production() {
    set_store
    guide production yaml 1 >compose.yaml
    guide production yaml 2 >jaco.yaml
    { echo services: && service db "image: '$REGISTRY/sleep:1'"; } >compose.override.yaml
    printf 'FROM %s/web:1\nENV PORT=8000\nCOPY manage.py /\nCOPY login /www/\n' "$REGISTRY" \
        >Dockerfile
    write_manage_py
    echo first >login

    run_block production 'jaco env set'
    prints '^[0-9a-f]{32}$' inside web 'echo $DATABASE_PASSWORD'
    prints 'managed migrate' jaco logs shop/web --grep managed

    # The service's name leads to the old version until the canary is promoted.
    echo second >login
    run_block production --if-revision
    prints first inside db 'wget -qO- http://web:8000/login'

    run_block production 'rollout promote'
    shown 'Revision: 2'
    eventually prints second get https://shop.example.com/login
    fails revision run_line production --if-revision
}

environments() {
    printf 'deployment: shop\nenvironment: [cluster]\n' >jaco.yaml
    guide environments yaml 1 >jaco.staging.yaml
    echo MODE=trial >.env.staging
    echo services: >compose.yaml
    service web 'build: ., environment: [DB_PASSWORD, WORKERS, MODE]' >>compose.yaml
    printf 'FROM %s/web:1\nCOPY page /www/\nCMD echo "mode $MODE"; sh /start\n' "$REGISTRY" \
        >Dockerfile
    echo tested >page

    run_block environments 'deploy --env staging'
    shown 'shop-staging-web-1.*mode trial'
    eventually prints tested get https://staging.example.com/page

    echo edited >page
    run_block environments --images-from
    prints tested inside web 'cat /www/page'

    printf hunter2 | run_block environments 'jaco env set'
    omits hunter2 cat ~/output
    prints 'MODE +trial' jaco env list shop-staging --show-secrets
    omits hunter2 inside web env
    jaco env apply shop
    prints '^hunter2,4,$' inside web 'echo "$DB_PASSWORD,$WORKERS,$MODE"'
}

# Needs a deployment named shop.
access() {
    run_block ci 'token issue'
    prints pull-requests jaco token list

    run_block remote 'context export' | jaco context add --name admin
    prints anna jaco --context admin token list

    run_block assistants 'context export' | jaco context add --name assistant
    prints shop-web jaco --context assistant status shop
    fails permission_denied jaco --context assistant token list

    run_block assistants 'jaco schema'
    prints '"deployment"' cat jaco.schema.json
}

everyday() {
    local image="image: '$REGISTRY/sleep:1'"
    write_manage_py
    echo 'deployment: shop' >jaco.yaml
    {
        echo services:
        service web "$image, volumes: ['./manage.py:/manage.py:ro'],
    command: [sh, -c, 'echo listening; sleep 600']"
        service worker "$image, restart: always, command: [sh, -c,
    'echo working; until rm /tmp/crash 2>/dev/null; do sleep 1; done; echo FATAL; exit 3']"
    } >compose.yaml
    jaco deploy

    run_line everyday 'jaco stop'
    eventually omits shop-worker docker ps --all
    run_line everyday 'jaco start'
    eventually inside worker true

    run_block everyday 'jaco exec'
    shown 'managed check --deploy DEBUG=1'

    inside web 'mkdir /app && echo totals >/app/report.csv'
    mkdir fixtures
    echo anna >fixtures/users
    run_block everyday 'jaco cp'
    prints totals cat report.csv
    prints anna inside web 'cat /tmp/fixtures/users'
}

# Continues after `everyday`, which has made three revisions.
logs() {
    sed -i 's/echo working/echo busy/' compose.yaml
    jaco deploy
    jaco scale shop/web=4 --wait
    run_block logs --diff
    shown 'revision 4 to 5.*revision 3 to 4.*worker.*revision 2 to 5'

    run_line logs 'all services'
    shown 'listening.*busy'
    eventually expect 124 busy run_line logs --follow 's/^/timeout 3 /'
    run_line logs --tail
    shown 'shop-web-4.*listening'
    omits shop-web-1 cat ~/output

    inside worker 'touch /tmp/crash'
    eventually prints FATAL run_line logs --previous
    eventually prints worker run_block logs 'jaco audit'

    # The page's range ends before this test has begun.
    run_line logs --grep
    eventually prints FATAL run_line logs --grep 's/06:00/now/'
    omits listening cat ~/output
}

# Points the tag `stable` at a version of the test server.
publish() {
    docker pull --quiet "$REGISTRY/web:$1"
    docker tag "$REGISTRY/web:$1" "$REGISTRY/web:stable"
    docker push --quiet "$REGISTRY/web:stable"
}

image_updates() {
    set_store
    write_database
    sed -i s/sleep:1/web:stable/ compose.yaml
    guide undo yaml 1 >>jaco.yaml
    publish 1
    jaco deploy

    publish 2
    run_block image-updates 'image outdated'
    shown OUTDATED
    run_block image-updates 'image update'
    prints VERSION=2 inside db env
}

# Continues after `image_updates`, whose update it undoes first.
undo() {
    inside db 'echo original >/data/rows'
    run_block undo 'jaco history'
    prints VERSION=1 inside db env
    prints original inside db 'cat /data/rows'

    echo "services: {db: {pre_start: [{command: [sh, -c, 'echo migrated >/data/rows']}]}}" \
        >compose.override.yaml
    jaco deploy
    prints migrated inside db 'cat /data/rows'
    run_block undo --data
    prints original inside db 'cat /data/rows'

    jaco delete shop --wait
    run_block undo 'jaco undelete'
    prints original inside db 'cat /data/rows'
}

volume_backups() {
    local store edits restore
    store=$(dirname "$DOCKER_CONFIG")/backups
    edits="s|/var/backups/jaco|$store|"
    write_database
    echo 'backup: "0 0 1 1 *"' >>jaco.yaml
    run_block volume-backups --save-password "$edits"
    jaco deploy

    inside db 'echo saved >/data/rows'
    run_block volume-backups 'backup create'
    run_block volume-backups 'restic --repo' "$edits"
    prints saved cat volume/rows

    # The time is cut to seconds, and must not precede the backup.
    sleep 1
    edits+="; s|--at [^ ]*|--at $(date --utc +%FT%TZ)|"
    for restore in 'restore shop/db' 'store /var/backups/jaco --password-file'; do
        inside db 'echo damaged >/data/rows'
        run_block volume-backups "$restore" "$edits"
        prints saved inside db 'cat /data/rows'
    done

    run_block volume-backups 'jaco cp' 's/--at 1h/--at now/'
    shown saved
    prints saved cat rows.txt

    # In the project's folder, a volume needs no deployment.
    jaco backup create db
    prints tested jaco backup ls db
    prints 'Saved shop/db' jaco backup export db ~/db.tar.gz
    inside db 'echo damaged >/data/rows'
    jaco backup restore db
    prints saved inside db 'cat /data/rows'

    run_block volume-backups --new "$edits"
    eventually prints shop/db jaco backup list "$store/2" --password-file store-password-2
}

# `moving.sh` covers a stack that runs during its move.
from_compose() {
    mkdir uploads
    printf 'picture\0' >uploads/file
    echo services: >compose.yaml
    service web "image: '$REGISTRY/sleep:1', volumes: ['./uploads:/uploads']" >>compose.yaml

    run_block from-compose --move-in
    prints picture inside web 'head -c 7 /uploads/file'

    inside web 'echo uploaded >/uploads/later'
    run_block from-compose move-out
    prints later grep -rl uploaded ../shop-compose

    eventually jaco volume remove shop/./uploads
    run_block from-compose 'volume import'
    jaco deploy
    prints '^file$' inside web 'ls /uploads'
}
