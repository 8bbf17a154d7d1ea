# shellcheck shell=bash
# shellcheck disable=SC2154 # run.sh sets `tests`.
# Builds on a runner that has no cache.

# Applies the project as a fresh checkout would.
# shellcheck disable=SC2120 # `omits` passes a flag.
apply() {
    docker builder prune --all --force >/dev/null
    touch ./*
    jaco deploy "$@"
}

base() { printf 'FROM %s/sleep:1\nONBUILD COPY hidden /\nENV BASE=%s\n' "$REGISTRY" "$1" | docker build --quiet --tag base -; }

main() {
    printf 'deployment: shop\nenvironment: .env\n' >jaco.yaml
    printf 'API=api.example.com\nTOKEN=private\n' >.env
    echo first | tee page hidden >README.md
    cat >compose.yaml <<'END'
secrets: {token: {environment: TOKEN}}
services:
  web:
    build: {context: ., args: {API: null, DEBUG: ""}}
    stop_signal: SIGKILL
    healthcheck: {test: "true", interval: 1s}
    deploy: {update_config: {monitor: 1s}}
END
    cat >Dockerfile <<'END'
FROM base
ARG API=localhost DEBUG=1
COPY page /
RUN echo "$API,$DEBUG." >/args
END
    base 1
    DOCKER_DEFAULT_PLATFORM=linux/s390x apply
    prints 'api.example.com,\.' jaco exec shop/web -- cat /args

    echo second >README.md
    prints '\(unchanged\)' apply

    echo second >hidden
    apply
    prints second jaco exec shop/web -- cat /hidden

    base 2
    apply
    prints BASE=2 jaco exec shop/web -- env
    omits '\(unchanged\)' apply --no-cache

    # A secret is no part of the fingerprint, but can change the result.
    sed -i 's/context: \./&, secrets: [token]/' compose.yaml
    echo 'RUN --mount=type=secret,id=token wc -c </run/secrets/token >/length' >>Dockerfile
    apply
    sed -i 's/private/much-longer/' .env
    apply
    prints 11 jaco exec shop/web -- cat /length

    sed -i s/^API/FORMER_API/ .env
    fails 'variable API loses its value' apply
    sed -i s/^FORMER_// .env

    sed -i 's/^environment: .env/environment: [.env, cluster]/' jaco.yaml
    refused_after 'variables have changed' jaco env set shop TOKEN=rotated
    refused_after 'web was stopped' jaco stop shop/web

    mkdir ../colleague
    echo 'deployment: shop' >../colleague/jaco.yaml
    echo "services: {web: {image: '$REGISTRY/sleep:1'}}" >../colleague/compose.yaml
    refused_after 'has deployed revision' jaco apply ~/colleague/jaco.yaml

    rebuilt_tag_is_not_passed_over
}

# shellcheck disable=SC2016 # JACO expands the variable.
rebuilt_tag_is_not_passed_over() {
    local image=$REGISTRY/blog:latest
    mkdir ~/blog
    cd ~/blog || return
    echo 'deployment: blog' >jaco.yaml
    echo "services: {web: {image: '$image', stop_signal: SIGKILL}}" >compose.yaml

    for version in old new; do
        printf 'FROM %s/sleep:1\nENV VERSION=%s\n' "$REGISTRY" $version | docker build --quiet --tag "$image" -
        docker push --quiet "$image"
        [[ $version == new ]] || jaco deploy
    done
    fails 'web would keep the old version.*--pull' jaco deploy
    jaco deploy --pull
    prints '\(unchanged\)' jaco deploy
    prints VERSION=new jaco exec web -- env

    jaco env set blog KEY=stored
    echo 'services: {web: {environment: ["KEY=${KEY:-default}"]}}' >compose.override.yaml
    fails 'environment: \[cluster\]' jaco deploy
    echo 'environment: [cluster]' >>jaco.yaml
    jaco deploy
    prints KEY=stored jaco exec web -- env
}

# Runs a command in the middle of a build: refused_after <pattern> <command>...
refused_after() {
    local hooks docker
    hooks=$(mktemp -d)
    docker=$(command -v docker)
    printf '#!/bin/sh\ncase " $* " in *" build "*) %s >&2 ;; esac\nexec %s "$@"\n' \
        "${*:2}" "$docker" >"$hooks/docker"
    chmod +x "$hooks/docker"

    PATH=$hooks:$PATH fails "$1" jaco deploy --no-cache
}

compare_with_compose() { python3 "$tests/team/build_shapes.py" ~/docker-compose; }
