# shellcheck shell=bash
# shellcheck disable=SC2154 # run.sh sets `store`.
# Runs the commands that errors and `jaco doctor` suggest, as an operator who pastes them would.

# Runs a command, and then its suggestion that begins with these words: obey <words> <command>...
obey() {
    local output pattern="\`($1[^\`]*)\`"
    output=$("${@:2}" 2>&1 </dev/null || true)

    [[ $output =~ $pattern ]] || {
        echo "${*:2} does not suggest \"$1\": $output" >&2
        return 1
    }
    eval "${BASH_REMATCH[1]}"
}

suggested_commands() {
    init
    jaco backup store "$store" --save-password ~/store-password
    write_project

    obey 'jaco secret set' jaco deploy <<<hush-value
    obey 'jaco network create' jaco deploy
    jaco deploy
    obey 'jaco run --now' jaco restart shop/report

    put saved
    jaco backup create shop
    lose_volumes
    eventually obey 'jaco backup restore' jaco doctor
    eventually prints saved jaco exec shop/db -- cat /www/db/row

    [[ ! -e injected ]]
}

# The path of the bind is two commands, unless advice quotes it.
write_project() {
    mkdir 'my data;touch injected'
    cat >jaco.yaml <<END
deployment: shop
backup: "0 0 1 1 *"
services:
  - {name: db, binds: {"./my data;touch injected": data}}
  - {name: report, schedule: "0 0 1 1 *"}
END
    cat >compose.yaml <<END
networks: {shared: {external: true}}
secrets: {key: {external: true}}
services:
  db:
    image: $REGISTRY/web:1
    stop_signal: SIGKILL
    volumes: ["./my data;touch injected:/www/db"]
    networks: [shared]
    secrets: [key]
  report: {image: "$REGISTRY/web:1", command: ["true"]}
END
}

lose_volumes() {
    power_off 1
    docker container prune --force >/dev/null
    for volume in $(docker volume ls --quiet --filter name=jaco_shop_); do
        docker volume rm "$volume"
    done
    daemon start 1
}
