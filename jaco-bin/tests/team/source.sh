# shellcheck shell=bash
# A deployment that follows a branch of `git daemon`.

publish() {
    echo "$1" >page.html
    commit "$1"
}

serves() { eventually prints "$1" get https://shop.example.com/; }

# Commits a file that the manifests do not use, and waits until the cluster has seen it.
commit_notes() {
    date +%N >notes.txt
    commit notes
    eventually prints "$(git rev-parse HEAD)" jaco source list -o json
}

main() {
    git init --quiet --initial-branch main
    git daemon --listen=127.0.0.1 --export-all --base-path="$HOME" &
    url=git://127.0.0.1/shop

    write_shop
    sed -i 's|"data:/data"|"./page.html:/data/index.html:ro"|' compose.yaml
    echo 'services: {web: {pre_start: [{command: ["false"], image: '"$REGISTRY"'/sleep:1}]}}' \
        >compose.override.yaml
    publish broken
    eventually fails 'no branch "other"' jaco source add shop $url --branch other
    expect 4 pre_start jaco source add shop $url
    expect 4 pre_start jaco source add shop $url
    prints 'STUCK.*pre_start' jaco source list

    rm compose.override.yaml
    publish first
    prints APPLIED jaco source add shop $url --every 5s
    serves first

    rollback_stays
    failures_change_nothing
    notices_hide_the_variables
    hotfix_outlasts_a_new_variable
    abort_pauses_the_source
    repeated_add_keeps_the_branch
    deletion_pauses_the_source
    new_source_keeps_the_selected_files
    committed_data_is_not_left_out
}

rollback_stays() {
    publish second
    serves second
    prints 'git:shop' jaco history shop

    prints 'jaco source resume shop' jaco rollback shop
    echo 'unknown: 1' >>jaco.yaml
    rejected unknown
    # A failed sync must not apply the branch at the next poll.
    sleep 7
    jaco source resume shop
    commit_notes
    serves first
    prints 'differs from git.*rollback to 2 by local' jaco status shop

    expect 4 'does not run: differs from git' jaco source add shop $url --every 5s
    prints APPLIED jaco source sync shop
    serves second
}

# Commits the changed files, expects a reason, and restores the former ones.
rejected() {
    commit rejected
    expect 4 "$1" jaco source sync shop
    git reset --quiet --hard HEAD~
}

failures_change_nothing() {
    ln -sf /etc/passwd page.html
    rejected 'page.html is a symbolic link'
    echo '    env_file: /etc/os-release' >>compose.yaml
    rejected 'compose.yaml:[0-9]+:[0-9]+: .*os-release'
    echo '    pid: host' >>compose.yaml
    rejected 'requires the right "host"'
    sed -i 's/deployment: shop/deployment: other/' jaco.yaml
    rejected 'describes "other"'
    jaco env set shop OTHER=1
    echo 'environment: [cluster]' >>jaco.yaml
    echo "    user: \${NEEDED:?set it}" >>compose.yaml
    rejected 'compose.yaml:[0-9:]+ required variable NEEDED'

    rm jaco.yaml
    commit removed
    eventually fails 'shop is not updated from git.*jaco.yaml' jaco doctor
    git reset --quiet --hard HEAD~

    sed -i s/sleep:1/sleep:later/ compose.yaml
    publish third
    eventually prints 'waits for the image' jaco status shop
    serves second
    docker pull --quiet "$REGISTRY/sleep:1"
    docker tag "$REGISTRY/sleep:1" "$REGISTRY/sleep:later"
    serves third
}

notices_hide_the_variables() {
    jaco env set shop PORT=18443
    echo 'environment: [cluster]' >>jaco.yaml
    echo "    environment: {TOKEN: '\${UNSET}', PORT: '\${PORT}'}" >>compose.yaml
    publish fourth
    prints 'compose.yaml:[0-9:]+ variable "UNSET" is not set' jaco source sync shop
    omits 18443 jaco source list -o json
}

hotfix_outlasts_a_new_variable() {
    echo hotfix >page.html
    jaco apply jaco.yaml --wait
    git checkout --quiet page.html
    commit_notes

    jaco env set shop PORT=18444
    commit_notes
    prints 'differs from git' jaco status shop
    serves hotfix

    jaco source sync shop
    serves fourth
}

abort_pauses_the_source() {
    echo 'services: {web: {pre_start: [{command: [sleep, "600"], image: '"$REGISTRY"'/sleep:1}]}}' \
        >compose.override.yaml
    publish aborted
    eventually prints 'waiting for pre_start' jaco status shop
    prints 'jaco source resume shop' jaco rollout abort shop
    serves fourth

    git reset --quiet --hard HEAD~
    jaco source resume shop
}

repeated_add_keeps_the_branch() {
    git switch --quiet --create production
    publish released
    jaco source add shop $url --branch production
    prints 'production .*APPLIED' jaco source add shop $url
    serves released
}

deletion_pauses_the_source() {
    jaco delete shop
    expect 4 'until .jaco source resume shop' jaco source add shop $url
    prints PAUSED jaco source list
    jaco source remove shop
    omits git:shop jaco token list
}

new_source_keeps_the_selected_files() {
    printf 'deployment: blog\nenvironment: [cluster]\n' >jaco.yaml
    cat >compose.yaml <<END
services:
  web: {image: '$REGISTRY/sleep:1', stop_signal: SIGKILL}
  worker: {image: '$REGISTRY/sleep:1', stop_signal: SIGKILL, profiles: [jobs]}
END
    echo 'services: {web: {environment: [MODE=development]}}' >compose.override.yaml
    echo 'services: {web: {environment: [MODE=live]}}' >compose.live.yaml
    commit blog
    jaco deploy -f compose.yaml -f compose.live.yaml --profile jobs

    expect 4 'is held.*worker is removed.*compose.live.yaml' \
        jaco source add blog $url --branch production
    jaco env set blog COMPOSE_FILE=compose.yaml:compose.live.yaml COMPOSE_PROFILES=jobs
    prints APPLIED jaco source sync blog
    prints MODE=live jaco exec blog/web -- env
}

committed_data_is_not_left_out() {
    mkdir pages
    echo welcome >pages/home
    sed -i 's|web: {|&volumes: ["./pages:/pages"], |' compose.yaml
    echo 'services: [{name: web, binds: {./pages: data}}]' >>jaco.yaml
    commit pages
    expect 4 'is held.*starts without the files' jaco source sync blog

    jaco volume import blog/./pages ./pages
    prints 'commits do not change its files' jaco source sync blog
    prints welcome jaco exec blog/web -- cat /pages/home

    sed -i /binds/d jaco.yaml
    commit undecided
    expect 4 'was rejected.*from data to config' jaco source sync blog
}
