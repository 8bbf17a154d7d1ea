# shellcheck shell=bash
# shellcheck disable=SC2154 # run.sh sets `tests`.
# The Django stack from a pull request to production, by the guides for git and previews,
# and through an incident.

main() {
    write_project
    start_git_server
    set_store
    jaco env set shop PASSWORD=production-password
    merge first

    add_source 's/--build-on [^ ]*//'
    eventually prints stored get --form file=@nginx.conf https://shop.example.com/
    sql shop "CREATE TABLE customers AS SELECT 1 AS id, 'private-person@mail.test' AS email"
    sql shop 'CREATE ROLE reports; GRANT SELECT ON customers TO reports'
    jaco backup create shop

    branch_gets_a_preview
    merge_reaches_production
    bad_commit_stays_back
}

# Follows the guide, with this edit of its `jaco source add`.
add_source() {
    (cd && follow git 2)
    (cd && eval "$(guide git sh 3 | sed "s|git@git.example.com:|root@${NODES%% *}:$HOME/|; $1")" \
        --known-hosts known_hosts --every 5s)
    follow git 4
}

push() {
    commit "$1"
    git push --quiet ~/team/shop.git HEAD:main
    eventually prints "$(git rev-parse --short=12 HEAD) +$2" jaco source commits shop
}

# An ordinary project goes from a push to HTTPS. The registry has only its base images.
push_to_deploy() {
    "$tests/apps/push-images.sh" "$tests/../../target/apps" "$REGISTRY" nginx python postgres redis
    cp -r "$tests"/apps/stacks/django/{Dockerfile,compose.yaml,nginx.conf,gallery} .
    sed -i '/context:/,/gallery$/d; s/build:/build: ./; /correct-horse/d' compose.yaml
    sed -i 's/environment:/env_file: .env/' compose.yaml
    sed -i "s/^ARG REGISTRY/&=$REGISTRY/" Dockerfile
    printf 'REGISTRY=%s\nPOSTGRES_PASSWORD=production-password\n' "$REGISTRY" >.env
    echo .env >.gitignore

    jaco init --domain shop.example.com=nginx:80
    guide git yaml 1 >>jaco.yaml
    follow git 1
    start_git_server
    commit first
    git push --quiet ~/team/shop.git HEAD:main
    add_source 's/$/ --build-memory 512m/'
    eventually prints stored get --form file=@nginx.conf https://shop.example.com/

    cp -r "$tests"/apps/stacks/django/releases/3/gallery .
    push captions LIVE
    sql shop 'SELECT caption FROM gallery_upload'

    local history
    history=$(jaco history shop -o json | grep -c '"revision"')
    echo Welcome >README.md
    push readme LIVE
    [[ $(jaco history shop -o json | grep -c '"revision"') == "$history" ]]

    while sleep 0.05; do
        curl --silent --max-time 5 --output /dev/null --write-out '%{http_code}\n' \
            https://shop.example.com/ || true
    done >~/statuses &
    echo 'RUN sleep 5; tail /dev/zero' >>Dockerfile
    push greedy 'FAILED.*512 MiB of memory'
    kill $!
    sort ~/statuses | uniq --count
    prints '^200$' sort --unique ~/statuses
}

# shellcheck disable=SC2016 # Compose expands these variables.
write_project() {
    local stack=$tests/apps/stacks/django
    "$tests/apps/push-images.sh" "$tests/../../target/apps" "$REGISTRY" nginx python postgres redis
    cp -r "$stack"/{Dockerfile,compose.yaml,nginx.conf,gallery} "$stack"/updates/guarded/* .
    sed -i 's/correct-horse/${PASSWORD}/; s|/gallery$|&:${JACO_COMMIT}|' compose.yaml
    sed -i 's/django/shop/; s/gallery.test/shop.example.com/; s/, tls: off//' jaco.yaml
    sed -i 's/^environment: .*/environment: [.env, cluster]/' jaco.yaml
    { guide previews yaml 1 && guide previews yaml 2; } >>jaco.yaml
    sed -i 's|old=/copy/18/docker|old=/copy|' jaco.yaml

    printf 'REGISTRY=%s\nRELEASE=1\n' "$REGISTRY" | tee .env >.env.preview
    echo PASSWORD=preview >>.env.preview
    echo .env >.dockerignore
    cat >compose.preview.yaml <<END
services: {postgres: {deploy: {placement: {constraints: [node.hostname == node-3]}}}}
END
}

start_git_server() {
    git init --quiet --initial-branch main
    git init --quiet --bare ~/team/shop.git
    ssh-keygen -q -t ed25519 -N '' -f ~/host-key
    echo "${NODES%% *} $(cat ~/host-key.pub)" >~/known_hosts

    mkdir -p /run/sshd
    /usr/sbin/sshd -D -f /dev/null -h ~/host-key -o "AuthorizedKeysFile=$HOME/shop-key.pub" \
        -o StrictModes=no -o PidFile=none -o PasswordAuthentication=no &
}

# Pushes a commit, and then its image, as a pipeline does.
merge() {
    commit "$1"
    git push --quiet ~/team/shop.git HEAD:main

    docker build --quiet --build-arg "REGISTRY=$REGISTRY" --build-arg "RELEASE=$1" \
        --tag "$REGISTRY/gallery:built" .
    docker push --quiet "$REGISTRY/gallery:built"

    # This engine is a node's. With the commit's tag, it could be deployed before it is pushed.
    local manifests=http://$REGISTRY/v2/gallery/manifests
    local type=application/vnd.docker.distribution.manifest.v2+json
    curl -fsS --noproxy '*' -H "Accept: $type" "$manifests/built" |
        curl -fsS --noproxy '*' -H "Content-Type: $type" -X PUT --data-binary @- \
            "$manifests/$(git rev-parse HEAD)"
}

sql() { jaco exec "$1/postgres" -- psql --command "$2"; }

branch_gets_a_preview() {
    git switch --quiet --create captions
    cp -r "$tests"/apps/stacks/django/releases/3/gallery .
    follow previews 1
    follow previews 2

    eventually prints /media/nginx.conf get https://pr-12.preview.example.com/
    prints 1@example.com sql shop.pr-12 'SELECT email FROM customers'
    sql shop.pr-12 'SELECT caption FROM gallery_upload'
    jaco exec shop/postgres -- grep -rq private-person /var/lib/postgresql/data
    expect 1 '^$' jaco exec shop.pr-12/postgres -- grep -rl private-person /var/lib/postgresql/data

    jaco plan --rehearse | tee ~/rehearsal
    grep -q 'of web passed in' ~/rehearsal
    fails 'does not exist' sql shop 'SELECT caption FROM gallery_upload'
}

merge_reaches_production() {
    merge captions
    eventually prints 'release captions' get https://shop.example.com/
    eventually prints 'shop +2 +ACTIVE' jaco status shop
}

bad_commit_stays_back() {
    echo 'raise SystemExit("broken")' >>gallery/settings.py
    merge broken
    eventually prints 'FAILED.*rollback to 2 by system' jaco source list

    # Three more polls.
    sleep 15
    eventually prints 'shop +4 ' jaco status shop
    prints 'release captions' get https://shop.example.com/
}

expire() {
    git reset --quiet --hard HEAD~
    sed -i 's/ttl: 3d/ttl: 10s/' jaco.yaml
    eventually jaco apply jaco.yaml --no-wait
    await_no_preview
}

# A migration deletes rows and fails, eleven times, while clients write and an operator improvises.
incident() {
    local attempt before advice
    write_project
    set_store
    export JACO_COMMIT=1111111
    sed -i 's/^  web:$/&\n    secrets: [key]/' compose.override.yaml
    echo 'secrets: {key: {external: true}}' >>compose.override.yaml
    jaco env set shop PASSWORD=production-password
    echo leaked | jaco secret set key -
    jaco deploy

    eventually prints stored upload
    while sleep 0.2; do upload >/dev/null 2>&1 || true; done &
    eventually prints ' t' sql shop 'SELECT count(*) >= 50 FROM gallery_upload'
    before=$(rows)

    cat >gallery/migrations/0002_change.py <<END
from django.db import migrations

class Migration(migrations.Migration):
    atomic = False
    dependencies = [("gallery", "0001_initial")]
    operations = [migrations.RunSQL("DELETE FROM gallery_upload"), migrations.RunSQL("SELECT 1/0")]
END
    for attempt in {0..10}; do
        JACO_COMMIT=2222222 expect 4 'division by zero' jaco deploy
        case $attempt in
            1 | 7) jaco restart shop/worker --no-wait ;;
            3) jaco restart shop/postgres --wait ;;
            5) echo rotated | jaco secret set key - --wait ;;
            *) jaco scale shop/worker=2 --no-wait ;;
        esac
    done
    [[ $(comm -12 <(echo "$before") <(rows)) == '' ]]

    advice=$(jaco rollback shop --data 2>&1 || true)
    [[ $advice =~ --to\ ([0-9]+) ]]
    jaco rollback shop --data --to "${BASH_REMATCH[1]}"

    [[ $(comm -23 <(echo "$before") <(rows)) == '' ]]
    prints rotated jaco exec shop/web -- cat /run/secrets/key
    eventually prints stored upload
    echo "all $(wc -l <<<"$before") rows from before the migration are back"
}

# Deleted rows return by the guide, while clients keep writing.
deleted_rows() {
    local before later saved_at
    write_project
    set_store
    export JACO_COMMIT=1111111
    jaco env set shop PASSWORD=production-password
    jaco deploy

    eventually prints stored upload
    while sleep 0.2; do
        upload --output /dev/null --write-out '%{http_code}\n' || true
    done >~/statuses &
    eventually prints ' t' sql shop 'SELECT count(*) >= 50 FROM gallery_upload'
    before=$(rows)
    jaco backup create shop
    saved_at=$SECONDS

    sleep 3
    sql shop 'DELETE FROM gallery_upload WHERE id <= 40'
    jaco backup create shop
    later=$(rows)

    eval "$(guide deleted-rows sh 1 |
        sed "s|shop/db|shop/postgres|; s/orders/gallery_upload/; s/1h/$((SECONDS - saved_at - 1))s/")"
    sleep 3
    kill $!

    [[ $(comm -23 <(sort -u <<<"$before"$'\n'"$later") <(rows)) == '' ]]
    sort ~/statuses | uniq --count
    prints '^200$' sort --unique ~/statuses
}

upload() { get --form file=@nginx.conf https://shop.example.com/ "$@"; }

rows() { jaco exec shop/postgres -- psql -Atc 'SELECT id, file FROM gallery_upload' | sort; }
