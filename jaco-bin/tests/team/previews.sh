# shellcheck shell=bash
# A preview with scrubbed data, and its attempts to reach production.

main() {
    write_shop
    echo '    ports: ["8080:80"]' >>compose.yaml
    guide previews yaml 1 >>jaco.yaml
    echo '  data: {data: {scrub_from: /copy, scrub: "cat /copy/index.html; exit 3"}}' >>jaco.yaml
    touch .env.preview
    deploy_with_backup
    token=$(follow previews 4)
    prints 'shop.preview.The next .jaco preview up' jaco env set shop.preview MODE=test
    prints 'typo is not deployed' jaco env set typo.preview MODE=test

    cat >compose.preview.yaml <<END
services: {web: {deploy: {placement: {constraints: [node.hostname == node-3]}}}}
END
    failed_scrub_removes_the_preview
    data_is_scrubbed
    containers_reach_nothing
    containers_reach_their_own_routes
    token_reaches_nothing
    closed_name_stays_closed
    preview_has_only_what_the_scrub_wrote
}

failed_scrub_removes_the_preview() {
    expect 4 'exited with code 3' as "$token" preview up pr-12
    omits private-person as "$token" preview list -o json
}

data_is_scrubbed() {
    local scrub='sed s/private-person/someone/ /copy/index.html >/data/index.html'
    sed -i "s|scrub: \".*\"|scrub: \"$scrub\"|" jaco.yaml
    jaco apply jaco.yaml --wait

    # The pull request's own rules do not count.
    sed 's/scrub_from: .*"/scrub: none/' jaco.yaml >branch.yaml
    prints https://pr-12.preview.example.com/ as "$token" preview up pr-12 --project branch.yaml
    eventually prints 'noindex.*orders of someone' get --include https://pr-12.preview.example.com/
    eventually prints private-person get https://shop.example.com/

    follow previews 2
    jaco network check
}

# Prints the endpoints that a deployment can connect to.
reached() {
    # shellcheck disable=SC2016 # The container's shell expands these.
    jaco exec "$1/web" -- sh -c 'gateway=$(ip route | awk "/default/ {print \$3}")
        for to in "$@" $gateway:8080; do nc -w 3 ${to%:*} ${to#*:} -e true && echo $to & done
        wait' sh "${@:2}"
}

containers_reach_nothing() {
    local production=("$(jaco exec shop/web -- hostname -i):80")
    for node in $NODES; do
        production+=("$node:8080" "$node:443")
    done
    prints "${NODES##* }:8080" reached shop "${production[@]}"
    eventually prints '^web:80$' reached_quietly web:80 "$REGISTRY" "${production[@]}"

    sed -i 's/^previews:/&\n  egress: true/' jaco.yaml
    jaco apply jaco.yaml --wait
    eventually prints "^$REGISTRY$" reached_quietly "$REGISTRY" "${production[@]}"
}

reached_quietly() { reached shop.pr-12 "$@" 2>/dev/null; }

containers_reach_their_own_routes() {
    prints '^HTTP/1.. 30[18]' ask_own_address pr-12.preview.example.com
    prints '^HTTP/1.. 404' ask_own_address shop.example.com
    prints :443 reached_quietly pr-12.preview.example.com:443
}

# Sends a request for a host to the preview's own domain, from inside the preview.
ask_own_address() {
    jaco exec shop.pr-12/web -- sh -c "(printf 'GET / HTTP/1.0\r\nHost: $1\r\n\r\n'; sleep 3) |
        nc pr-12.preview.example.com 80"
}

token_reaches_nothing() {
    local refusal='permission_denied|deployment_not_found'
    while read -ra words; do
        fails "$refusal" as "$token" "${words[@]}" </dev/null
    done <<END
apply jaco.yaml
delete shop
exec shop/web -- true
logs shop/web
env list shop
get deployment shop
backup list shop
backup export shop/data $HOME/data.tar.gz
plan --rehearse
preview up pr-13 --images-from shop
END

    omits 'shop.example.com|"shop"' as "$token" status -o json
    fails 'is a preview' as "$token" backup export shop.pr-12/data ~/data.tar.gz
    fails 'is a preview' as "$token" scale shop.pr-12/web=2 --yes
}

preview_has_only_what_the_scrub_wrote() {
    local rule='scrub: "cut -c-6 /copy/index.html >/data/new"'
    sed -i "s|scrub: \".*\"|$rule|" jaco.yaml
    jaco apply jaco.yaml --wait

    # The new rule ends the open preview.
    eventually omits pr-12 jaco status -o json
    as "$token" preview up pr-12 --reopen
    prints '^new.orders$' jaco exec shop.pr-12/web -- sh -c 'ls -A /data && cat /data/new'
}

closed_name_stays_closed() {
    jaco exec shop.pr-12/web -- touch /data/changed
    sed '$a\    pid: host' compose.yaml >refused.yaml
    fails 'cannot access its host' as "$token" preview up pr-12 --reset --compose refused.yaml
    prints changed jaco exec shop.pr-12/web -- ls /data

    prints 'pr-21 does not exist' jaco preview down pr-21
    prints Closed follow previews 3
    fails --reopen as "$token" preview up pr-12

    as "$token" preview up pr-12 --reopen
    jaco exec shop.pr-12/web -- mkdir /data/changed
    as "$token" preview up pr-12 --reset
    omits changed jaco exec shop.pr-12/web -- ls /data
}

expire() {
    sed -i 's/ttl: 3d/ttl: 10s/' jaco.yaml
    eventually jaco apply jaco.yaml --no-wait
    await_no_preview
}
