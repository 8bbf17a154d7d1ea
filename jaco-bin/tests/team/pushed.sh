# shellcheck shell=bash
# A project with `build: .` and `env_file: .env` that a source builds.

page() { get "https://shop.example.com/${1:-}"; }

head_is() { eventually prints "$(git rev-parse --short=12 HEAD) +$1" jaco source commits shop; }

# Commits all files, and waits for a state: push <message> <pattern>.
push() {
    commit "$1"
    head_is "$2"
}

undo() { git reset --quiet --hard HEAD~; }

main() {
    git init --quiet --initial-branch main
    git daemon --listen="${NODES%% *}" --export-all --base-path="$HOME" &
    url=git://${NODES%% *}/shop
    write_project
    listen_to_deploys

    commit first
    eventually fails 'no variables are stored' jaco source add shop "$url"
    jaco env set shop PASSWORD=production-password
    expect 4 --build-on jaco source add shop "$url"
    jaco source add shop "$url" --every 5s --build-on node-2 --build-memory 64m
    eventually prints first page
    prints first page link
    omits production-password jaco source logs shop
    eventually grep --quiet 'DEPLOYED: shop.*first (test)' ~/messages

    readme_replaces_nothing
    stored_variables_apply_alone
    builds_have_limits
    losses_are_held
    branch_that_goes_back_is_held
    failed_commit_stays_failed
    earlier_commit_runs_while_the_head_waits
    broken_worker_is_never_live
}

write_project() {
    write_shop
    sed -i 's|image: .*|build: {context: ., args: [PASSWORD]}|; s|-h /data|-h /www|' compose.yaml
    echo '    env_file: .env' >>compose.yaml
    guide git yaml 1 >>jaco.yaml

    mkdir www
    echo first >www/index.html
    ln -s index.html www/link
    cat >Dockerfile <<END
FROM $REGISTRY/sleep:1
ARG PASSWORD
RUN echo "\$PASSWORD" && test -n "\$PASSWORD"
COPY www /www
VOLUME /cache
END
}

listen_to_deploys() {
    python3 -u -c '
import http.server
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.send_response(204)
        self.end_headers()
http.server.HTTPServer(("", 8099), Handler).serve_forever()' >~/messages &

    eventually sh -c "echo http://${NODES%% *}:8099 | jaco notify add webhook team --deploys"
}

readme_replaces_nothing() {
    echo Welcome >README.md
    push 'Add a README' 'LIVE +1 +test +Add a README'
    fails 'no such build' jaco source logs shop "$(git rev-parse HEAD)"
}

stored_variables_apply_alone() {
    jaco env set shop MODE=fast --apply --wait
    prints MODE=fast jaco exec shop/web -- env
    fails 'part of a build' jaco env set shop PASSWORD=other --apply

    sed -i 's/env_file: .env/env_file: [{path: local.env, required: false}]/' compose.yaml
    fails 'stored MODE no longer reaches.*accept-loss MODE,PASSWORD' jaco apply jaco.yaml
    git checkout --quiet compose.yaml

    printf 'MODE=fast\nPASSWORD=development\n' >.env
    fails 'replaces the stored PASSWORD' jaco apply jaco.yaml
    push accident 'HELD.*replaces the stored PASSWORD'
    undo
}

# Expects the failure of a build step: exceeds <step> <reason> <flag>...
exceeds() {
    echo "RUN $1" >>Dockerfile
    commit greedy
    expect 4 "$2" jaco source add shop "$url" --every 5s "${@:3}"
    head_is "FAILED.*$2"
    prints first page
    undo
}

builds_have_limits() {
    exceeds 'tail /dev/zero' '64 MiB of memory'
    exceeds 'head -c 400000000 /dev/zero >/large; sleep 600' '32 MiB of disk' --build-disk 32m
    exceeds 'sleep 600' 'more than 1 s' --build-disk 10g --build-timeout 1s
    jaco source add shop "$url" --every 5s --build-timeout 10m

    echo 'RUN sleep 600' >>Dockerfile
    push hanging BUILDING
    undo
    eventually prints 'SUPERSEDED[^A-Z]*hanging' jaco source commits shop
}

losses_are_held() {
    sed -i /VOLUME/d Dockerfile
    push plain 'HELD.*drops VOLUME /cache'
    undo

    echo "  stats: {image: '$REGISTRY/sleep:1', env_file: stats.env}" >>compose.yaml
    push stats 'FAILED.*stats.env'
    undo

    jaco exec shop/web -- touch /data/orders
    sed -i 's/data:/renamed:/; /env_file/d' compose.yaml
    fails 'web no longer has its data at /data' jaco plan

    push rename 'HELD.*web no longer has its data at /data'
    fails 'jaco source approve shop' jaco doctor
    expect 4 'is held' jaco source sync shop
    prints orders jaco exec shop/web -- ls /data

    jaco source approve shop
    omits orders jaco exec shop/web -- ls /data
}

branch_that_goes_back_is_held() {
    echo '    pre_start: [{entrypoint: [sh, -c], command: [echo 1]}]' >>compose.yaml
    push migration LIVE
    sed -i 's/echo 1/exit 1/' compose.yaml
    push mistake FAILED
    undo
    head_is LIVE
    omits 'was rolled back' sh -c 'jaco doctor || true'

    echo later >www/index.html
    push later LIVE
    undo
    head_is 'HELD.*older migration of web'

    sed -i /pre_start/d compose.yaml
    push forward LIVE
}

failed_commit_stays_failed() {
    jaco maintenance on shop
    echo '    pre_start: [{entrypoint: [sh, -c], command: [exit 3]}]' >>compose.yaml
    push broken 'WAITING.*maintenance'
    jaco maintenance off shop
    head_is 'FAILED.*code 3'

    jaco restart shop --wait
    prints 'FAILED.*code 3' jaco source list
    fails 'has failed.*code 3' jaco doctor
}

# shellcheck disable=SC2016 # JACO expands the variable.
earlier_commit_runs_while_the_head_waits() {
    jaco source pause shop
    sed -i '/pre_start/d; s|/www|/data|; s|build: .*|image: '"$REGISTRY"'/app:${JACO_COMMIT}|' compose.yaml
    echo '    environment: [PASSWORD]' >>compose.yaml
    commit fix
    docker pull --quiet "$REGISTRY/sleep:1"
    docker tag "$REGISTRY/sleep:1" "$REGISTRY/app:$(git rev-parse HEAD)"
    docker push --quiet "$REGISTRY/app:$(git rev-parse HEAD)"

    echo Fixed >CHANGELOG.md
    commit changelog
    jaco source resume shop
    head_is "WAITING.*$(git rev-parse --short=12 HEAD~) +LIVE"
}

# The routes serve, but the commit's new service has never run.
broken_worker_is_never_live() {
    sed -i "s|image: .*|image: $REGISTRY/sleep:1|" compose.yaml
    cat >>compose.yaml <<END
  worker:
    image: $REGISTRY/sleep:1
    entrypoint: [sh, -c, exit 1]
    healthcheck: {test: exit 1, interval: 1s}
END
    push worker FAILED

    fails . jaco source sync shop --timeout 15s
    omits "$(git rev-parse --short=12 HEAD) +LIVE" jaco source commits shop
}
