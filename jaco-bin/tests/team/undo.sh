# shellcheck shell=bash
# shellcheck disable=SC2016 # Compose and the containers expand these variables.
# One input changes without the files, goes back, and outlasts a deletion.

inside() { jaco exec shop/web -- sh -c "$1"; }

write_project() {
    printf 'HOST=db\nKEY=local\n' >.env
    echo 'DERIVED=${IN_FILE:-}' >web.env
    echo FIXED=1 >last.env
    echo kept >settings
    printf 'deployment: shop\nenvironment: [.env, cluster, last.env]\n' >jaco.yaml
    cat >compose.yaml <<'END'
x-quick: &quick
  stop_signal: SIGKILL
  healthcheck: {test: 'true', interval: 1s}
  deploy: {update_config: {monitor: 1s}}
secrets: {token: {environment: TOKEN}}
services:
  web:
    <<: *quick
    image: REGISTRY/web:${TAG:-1}
    pre_start: [{image: REGISTRY/web:1, command: "true"}]
    env_file: web.env
    environment: [KEY, LATER, 'URL=db://${KEY}@${HOST}/$$x', 'LEVEL=${LEVEL:-info}']
    secrets: [token]
    volumes: ['./settings:/settings:ro']
  worker:
    <<: *quick
    image: REGISTRY/sleep:1
    environment: [KEY, LATER, FIXED]
    labels: {level: '${LEVEL:-info}'}
END
    sed -i "s|REGISTRY|$REGISTRY|g" compose.yaml
}

main() {
    write_project
    jaco env set shop KEY=first TOKEN=first
    jaco apply jaco.yaml --wait

    jaco env set shop 'KEY=a $b "c"' TOKEN=second LATER=set
    prints 'Pending.*KEY, LATER, TOKEN' jaco env list shop
    prints 'jaco env apply shop' jaco status shop
    (cd / && prints '"converged": true' jaco env set shop LEVEL=debug --apply -o json)
    prints 'db://a .b "c"@db/.x debug set.second' \
        inside 'echo $URL $LEVEL $LATER; cat /run/secrets/token'
    fails 'differs only in what a rollback keeps' jaco rollback --dry-run
    fails --old-values jaco rollback --to 1 --dry-run
    prints 'takes back.*KEY' jaco rollback --to 1 --old-values --dry-run
    omits variables jaco status shop
    prints unchanged jaco apply jaco.yaml

    jaco env remove shop LATER LEVEL --apply
    prints unchanged jaco apply jaco.yaml
    fails "IN_FILE.*needs the project's files" jaco env set shop IN_FILE=x --apply
    omits IN_FILE jaco env list shop
    fails 'overrides FIXED' jaco env set shop FIXED=x --apply
    fails 'TAG selects another image' jaco env set shop TAG=2 --apply

    cd /
    jaco stop shop/worker
    jaco image update shop/web "$REGISTRY/web:2"
    omits web:1 jaco get deployment shop
    omits shop-worker docker ps
    jaco restart shop/web --wait
    jaco scale shop/web=2 --wait
    prints 'web:2.* -> .*web:1.*keeps the stop of worker' jaco rollback shop
    prints '5 .served.' jaco history shop

    jaco delete shop --wait
    fails 'jaco undelete shop' jaco history shop

    # A failed apply in between does not replace the history.
    sed -i 's/command: "true"/command: "false"/' ~/shop/compose.yaml
    expect 4 pre_start jaco apply ~/shop/jaco.yaml --wait
    fails 'jaco delete shop' jaco undelete shop
    jaco delete shop --wait

    jaco undelete shop
    prints 'kept.second' inside 'cat /settings /run/secrets/token'
    omits shop-worker docker ps
    fails exists jaco undelete shop
}

undelete_after_rotation() {
    write_shop
    echo 'environment: [cluster]' >>jaco.yaml
    echo "    environment: [KEY=\$KEY]" >>compose.yaml
    jaco env set shop KEY=leaked-value
    jaco deploy
    jaco delete shop --wait

    jaco env set shop KEY=fresh-value
    fails 'old values.*--accept-loss cluster' jaco undelete shop
    omits shop-web docker ps

    jaco undelete shop --accept-loss cluster
    jaco env apply shop
    prints fresh-value jaco exec shop/web -- env
}

protection() {
    local values='echo $PASSWORD $(cat /run/secrets/token /run/secrets/key)'
    write_shop
    cat >>compose.yaml <<'END'
    environment: {PASSWORD: '${PASSWORD}'}
    secrets: [token, key]
secrets: {token: {file: token}, key: {external: true}}
END
    echo PASSWORD=old >.env
    echo old >token
    echo old | jaco secret set key
    deploy_with_backup

    sed -i 's/port: 80/&, allow: [192.0.2.1]/' jaco.yaml
    sed -i s/old/new/ .env token
    echo new | jaco secret set key
    sed -i 's/command: \[\]/command: [second]/' compose.yaml
    jaco apply jaco.yaml

    local way
    for way in rollback 'backup restore shop'; do
        # shellcheck disable=SC2086 # The words of a command.
        prints 'keeps .*the secret token, the variable PASSWORD, the access rules' jaco $way
        prints '^new new new' inside "$values"
        prints 'kept the access rules' jaco get deployment shop
    done

    prints 'variables of web have changed' jaco backup restore shop/data --dry-run
    prints 'takes back' jaco backup restore shop --old-values
    prints '^old old old' inside "$values"
    omits 'kept the' jaco get deployment shop
}

# A backup is read next to production, and refreshes another deployment.
open_backup() {
    local saved reader container
    local scrub='sed s/private-person/someone/ /copy/index.html >/data/index.html'
    write_shop
    guide previews yaml 1 >>jaco.yaml
    echo "  data: {data: {scrub_from: /copy, scrub: '$scrub'}}" >>jaco.yaml
    deploy_with_backup
    sleep 1
    saved=$(date --utc +%FT%TZ)
    sleep 1
    inside 'echo later >/data/index.html'
    jaco backup create shop
    container=$(inside hostname)

    expect 3 private-person jaco exec shop/web --at "$saved" -- \
        sh -c 'cat /data/index.html; rm /data/index.html; exit 3'
    jaco cp shop/web:/data/index.html old.html --at "$saved"
    prints private-person cat old.html
    jaco backup export shop/data old.tar.gz --at "$saved"
    prints private-person tar --extract --to-stdout --file old.tar.gz
    prints "^later.$container$" inside 'cat /data/index.html; hostname'
    eventually omits rehears docker volume ls

    fails 'no .*backup' jaco exec shop/web --at 30d -- true
    reader=$(jaco token issue reader --role read --all)
    fails permission_denied as "$reader" exec shop/web --at "$saved" -- true

    echo 'deployment: staging' >staging.yaml
    jaco apply staging.yaml
    jaco backup restore shop --into staging --at "$saved"
    prints '^orders of someone$' jaco exec staging/web -- cat /data/index.html
    prints '^later$' inside 'cat /data/index.html'
}

# A refresh replaces all volumes or none, and no password unasked.
refresh() {
    local box="image: '$REGISTRY/sleep:1', stop_signal: SIGKILL"
    local rows=/var/lib/postgresql/rows
    set_store
    cat >compose.yaml <<END
volumes: {db: {}, files: {}}
services:
  db: {$box, volumes: ['db:/var/lib/postgresql'], environment: {PASSWORD: production}}
  web: {$box, volumes: ['files:/files']}
END
    echo 'deployment: shop' >jaco.yaml
    guide previews yaml 1 >>jaco.yaml
    echo "  data: {db: {scrub: none}, files: {scrub_from: /copy, scrub: 'sleep 15; false'}}" >>jaco.yaml
    jaco apply jaco.yaml
    jaco exec shop/db -- sh -c "echo production >$rows"
    jaco backup create shop

    sed -i s/production/staging/ compose.yaml
    echo 'deployment: staging' >staging.yaml
    jaco apply staging.yaml
    jaco exec staging/db -- sh -c "echo staging >$rows"

    fails 'accept-loss db' jaco backup restore shop --into staging
    fails scrub jaco backup restore shop --into staging --accept-loss db
    prints '^staging$' jaco exec staging/db -- cat $rows

    sed 's/^deployment: shop/&-copy/; s/preview\./copy./' jaco.yaml >copy.yaml
    jaco apply copy.yaml
    jaco backup create shop-copy
    fails 'data of shop-copy replaces that of shop' jaco backup restore shop-copy --into shop
}

# The release of a backup is older than the one that it replaces, also for its migrations.
migration_after_a_restore() {
    write_shop
    echo "    pre_start: [{command: [sh, -c, 'echo one >>/data/schema']}]" >>compose.yaml
    deploy_with_backup
    sed -i 's/echo one/echo two/' compose.yaml
    jaco apply jaco.yaml

    jaco backup restore shop
    prints '^one$' inside 'cat /data/schema'
    jaco rollback --to 2
    prints '^one.two$' inside 'cat /data/schema'
}
