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
    fails 'differs only in its variables' jaco rollback --previous --dry-run
    prints 'secret /run/secrets/token of web goes back' jaco rollback --to 1 --dry-run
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
    prints 'web:2.* -> .*web:1.*worker stays stopped' jaco rollback shop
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
    jaco apply jaco.yaml

    fails 'accept-loss shop.example.com,token' jaco rollback --yes
    fails 'accept-loss token' jaco rollback --accept-loss shop.example.com
    fails 'accept-loss PASSWORD,key,shop.example.com,token' jaco backup restore shop --yes
    prints '^new new new' inside "$values"
    prints 192.0.2.1 jaco get deployment shop

    jaco rollback --accept-loss shop.example.com,token
    prints '^old old new' inside "$values"
    jaco backup restore shop --accept-loss key
    prints '^old old old' inside "$values"
}
