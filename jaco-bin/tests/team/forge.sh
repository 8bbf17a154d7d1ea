# shellcheck shell=bash
# A source whose forge sends webhooks, and gets the status of each commit.
hook=https://ops.example.com/v1/push/shop
body='{"ref": "refs/heads/main"}'

publish() {
    echo "$1" >page.html
    commit "$1"
}

# Takes a forge and a token, and sets `secret`.
connect() {
    secret=$(echo "$2" |
        jaco source connect shop --forge "$1" --repository http://127.0.0.1:9500/team/shop |
        sed -n 's/^Secret: //p')
}

signature() { printf %s "$body" | openssl dgst -sha256 -hmac "$1" -r | cut -c1-64; }

# Sends the webhook of a forge, with a secret.
announce() {
    local header
    case $1 in
        github) header="X-Hub-Signature-256: sha256=$(signature "$2")" ;;
        forgejo) header="X-Gitea-Signature: $(signature "$2")" ;;
        gitlab) header="X-Gitlab-Token: $2" ;;
    esac
    get --header "$header" --json "$body" $hook
}

is_reported() {
    local id
    id=$(git rev-parse HEAD)
    eventually prints "$1/statuses/$id jaco/shop $2 https://ops.example.com/#/commit/shop/$id" \
        cat ~/statuses
}

# Prints the time from the webhook to the revision of its commit.
deploys_at_once() {
    local began applied
    publish "$1"
    began=$(date +%s%3N)
    announce "$1" "$secret"
    eventually prints "$1" get https://shop.example.com/

    applied=$(jaco history shop -o json | grep -m1 -oP '"at": "\K[^"]+')
    echo "$1: $(($(date --date "$applied" +%s%3N) - began)) ms"
}

# shellcheck disable=SC2154 # run.sh sets `tests`.
main() {
    git init --quiet --initial-branch main
    git daemon --listen=127.0.0.1 --export-all --base-path="$HOME" &
    python3 "$tests/team/forge.py" >~/statuses 2>/dev/null &

    write_shop
    sed -i 's|"data:/data"|"./page.html:/data/index.html:ro"|' compose.yaml
    publish first
    eventually jaco source add shop git://127.0.0.1/shop --every 1h
    jaco api expose ops.example.com --console
    eventually get --head https://ops.example.com/

    fails 'must look like' jaco source connect shop --forge github --no-status
    connect github wrong
    eventually prints 'no status at the forge.*401' sh -c 'jaco doctor || :'

    connect github right
    deploys_at_once github
    is_reported /api/v3/repos/team/shop success
    omits forge sh -c 'jaco doctor || :'

    connect forgejo right
    deploys_at_once forgejo
    is_reported /api/v1/repos/team/shop success

    connect gitlab right
    deploys_at_once gitlab
    is_reported /api/v4/projects/team%2Fshop success

    bad_signature_changes_nothing
    jaco source disconnect shop
    fails 401 announce gitlab "$secret"
}

bad_signature_changes_nothing() {
    echo 'services: []' >compose.override.yaml
    publish broken
    fails 401 announce gitlab wrong
    fails 401 announce github "$secret"
    sleep 3
    omits broken jaco source commits shop

    announce gitlab "$secret"
    is_reported /api/v4/projects/team%2Fshop failed
}
