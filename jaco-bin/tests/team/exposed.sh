# shellcheck shell=bash
# The API and the console on a public domain.
ops=https://ops.example.com

# Deploys the shop with a preview, and exposes the API.
expose() {
    write_shop
    guide previews yaml 1 >>jaco.yaml
    touch .env.preview
    jaco apply jaco.yaml --wait
    jaco preview up pr-12

    follow http-api 1
    eventually prints '"openapi"' follow http-api 4
}

main() {
    expose
    (commands_and_json_work)
    admins_are_refused
    link_works_once
    link_cannot_be_derived_from_its_write_id
    sign_on_needs_the_login_server

    jaco api expose ops.example.com --allow 192.0.2.0/24
    eventually fails 403 get $ops/v1/openapi.json
    expect 3 'HTTP 403.*hint: check the domain' jaco --server $ops --token any status
    fails 'repeat --allow 192.0.2.0/24' jaco api expose ops.example.com --console
    jaco api expose ops.example.com --allow 0.0.0.0/0,::/0
    eventually prints '"openapi"' get $ops/v1/openapi.json
    jaco api hide
    eventually omits ops.example.com jaco status
}

commands_and_json_work() {
    follow http-api 2
    prints '"name":"shop"' follow http-api 3
    prints inside jaco exec shop/web -- echo inside
    jaco apply jaco.yaml --wait
    jaco preview down pr-12

    prints '"revision":2' restart_with_id '{"deployment": "shop"}'
    prints '"revision":2' restart_with_id '{"deployment": "shop"}'
    prints '"revision":3' restart_with_id '{"deployment": "shop", "service": "web"}'
}

restart_with_id() {
    get $ops/v1/Deploy.Restart --header "Authorization: bearer $JACO_TOKEN" \
        --header 'jaco-write-id: constant' --json "$1"
}

admins_are_refused() {
    local admin
    admin=$(jaco token issue --name boss --role admin)
    fails permission_denied jaco --server $ops --token "$admin" status
    fails 'changes only with' jaco delete jaco_api

    prints "JACO's API" jaco status
    prints api_expose jaco audit --type api_expose
    omits jaco_api jaco status
    omits jaco_api jaco audit
    omits jaco_api jaco get deployments
}

browser() { get --cookie ~/cookies --cookie-jar ~/cookies "$@"; }

post() { browser --header "Origin: $ops" "$ops/api/$1" --data "$2"; }

link_works_once() {
    fails 404 get $ops/
    fails 'not shared' jaco console --link
    jaco api expose ops.example.com --console

    local lead link cookie restart='{"action": "restart", "deployment": "shop"}'
    lead=$(jaco token issue --name lead --deployment shop)
    link=$(as "$lead" console --link --for 'reviewer, (QA)')
    fails 'not signed in' browser $ops/api/status
    post login "\"${link##*/}\""
    fails 'has been used' post login "\"${link##*/}\""

    fails cross-origin browser --header 'Origin: https://pr-12.preview.example.com' \
        $ops/api/act --data "$restart"
    fails 'has changed' post act "$restart"
    post act "$(post plan "$restart" | sed -E 's/.*"id":("[^"]*").*/{"plan": \1,/')${restart#\{}"
    prints 'reviewer, _QA_ \(via lead\)' jaco audit --type restart
    fails 'unknown console resource' browser $ops/api/terminal/shop-web-1

    cookie=$(awk '/__Host-jaco/ {print $NF}' ~/cookies)
    fails token_invalid as "$cookie" status
    jaco token revoke lead
    fails 'not signed in' browser $ops/api/status
    get --head $ops/
}

link_cannot_be_derived_from_its_write_id() {
    local token link
    token=$(jaco token issue --all --name pipeline)
    link=$(link_with_id "$token")
    prints "$link" link_with_id "$token"

    local write guess
    write=$(printf %s 'Exposure/IssueLink{}1234' | sha256sum | cut -c1-64)
    guess=$(printf 'secret pipeline %s' "$write" | sha256sum | cut -c1-64)
    fails 'has been used' post login "\"$guess\""
    post login "\"${link##*/}\""
}

link_with_id() {
    get $ops/v1/Exposure.IssueLink --header "Authorization: Bearer $1" \
        --header 'jaco-write-id: 1234' --json '{}' | grep -oE 'login/[0-9a-f]+'
}

# Deploys a login server that takes the cookie `group=<name>` for a session.
deploy_login_server() {
    mkdir ~/login
    cat >~/login/verify <<'END'
#!/bin/sh
case $HTTP_COOKIE in
    *group=*) printf 'Remote-User: tester\r\nRemote-Groups: all,%s\r\n\r\n' "${HTTP_COOKIE##*=}" ;;
    *) printf 'Status: 401 Unauthorized\r\n\r\n' ;;
esac
END
    chmod 755 ~/login/verify
    sed 's|"data:/data"|"./verify:/data/cgi-bin/verify:ro"|' compose.yaml >~/login/compose.yaml
    sed -n '1,2s/shop/auth/p' jaco.yaml >~/login/jaco.yaml
    jaco apply ~/login/jaco.yaml --wait
}

sign_on_needs_the_login_server() {
    deploy_login_server
    jaco api expose ops.example.com --console \
        --sso https://auth.example.com/cgi-bin/verify --group ops=boss \
        --sso-login https://auth.example.com/start
    eventually prints auth.example.com/start get $ops/api/session

    local forged=(--header 'Remote-User: tester' --header 'Remote-Groups: ops')
    eventually fails 401 get "${forged[@]}" $ops/sso
    fails 'none of your groups' get "${forged[@]}" --cookie group=guests $ops/sso

    get --cookie group=ops --cookie-jar ~/cookies $ops/sso
    prints 'tester \(via boss\).*"role":"deploy"' browser $ops/api/rights
    cp ~/cookies ~/old-cookies
    post logout '""'
    fails 'not signed in' get --cookie ~/old-cookies $ops/api/status

    jaco token revoke boss --force
    eventually fails 'group "ops" cannot sign in' jaco doctor
}

# Prepares the pages that `long/console.rs` opens.
share() {
    jaco cluster keep-usage on
    expose
    jaco api expose ops.example.com --console

    git init --quiet --initial-branch '<img/src=x><iframe>'
    commit first
    git daemon --listen=127.0.0.1 --export-all --base-path="$HOME" &
    eventually jaco source add shop git://127.0.0.1/shop --branch '<img/src=x><iframe>' --every 1h
    jaco console --link --for reviewer >~/link
}

# shellcheck disable=SC2154 # run.sh sets `tests`.
conform() {
    jaco cluster keep-usage on
    expose
    deploy_with_backup
    jaco api expose ops.example.com --console
    JACO_TOKEN=$(jaco token issue --all --name schemathesis)
    export JACO_TOKEN PYTHONPATH=~/python

    SCHEMATHESIS_HOOKS=$tests/team/existing_names.py PYTHONDONTWRITEBYTECODE=1 \
        ~/python/bin/schemathesis --config-file "$tests/team/schemathesis.toml" \
        run $ops/v1/openapi.json --tls-verify ~/root.pem --checks all \
        --header "Authorization: Bearer $JACO_TOKEN"
}
