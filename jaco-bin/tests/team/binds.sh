# shellcheck shell=bash
# Writes to relative binds last, and edits of the project still arrive.

inside() { jaco exec shop/app -- sh -c "$1"; }

apply() { jaco apply jaco.yaml --wait; }

main() {
    mkdir -p config/empty
    echo default | tee config/{users,edited,removed} single.conf
    printf '\0' >>single.conf
    ln -s users config/link
    touch -d @1000000000 config/edited
    chown 1883:1883 config/users
    chmod 600 config/users
    cp -p config/users key
    echo 'deployment: shop' >jaco.yaml
    cat >compose.yaml <<END
services:
  app:
    image: $REGISTRY/sleep:1
    stop_signal: SIGKILL
    healthcheck: {test: 'true', interval: 1s}
    deploy: {update_config: {monitor: 1s}}
    volumes: ['./config:/config', './single.conf:/single.conf', './key:/key:ro']
END
    apply
    prints '1883 600' inside 'test -d /config/empty && stat -c "%u %a" /config/users'
    prints '^users.1000000000$' inside 'readlink /config/link; stat -c %Y /config/edited'
    prints '1883 600' inside 'stat -c "%u %a" /key'
    prints 'shop/./config.*shop/./single.conf' jaco volume list
    omits key jaco volume list

    ln -s config alias
    echo "services: {app: {volumes: ['./alias:/alias']}}" >compose.override.yaml
    fails './alias leads into ./config' apply
    rm alias compose.override.yaml

    inside 'echo mine | tee /config/users /single.conf'
    echo new >config/edited
    rm config/{removed,link}
    apply
    prints '^mine.mine.new$' inside 'cat /config/users /single.conf /config/edited'
    inside 'test ! -e /config/removed -a ! -L /config/link'

    mv config saved
    fails 'put them back.*./config: data' apply
    mv saved config

    echo theirs >config/users
    expect 4 'have changed users in ./config' apply
    eventually prints mine inside 'cat /config/users'

    echo 'services: [{name: app, binds: {./config: data}}]' >>jaco.yaml
    apply
    prints '^mine.mine$' inside 'cat /config/users /single.conf'

    jaco cp config/users shop/app:/single.conf
    prints '^theirs$' inside 'cat /single.conf'

    jaco stop --wait
    jaco volume remove shop/./config
    jaco start --wait
    inside 'test ! -e /config/users'

    jaco stop shop/app --wait

    folders_modes_and_owners_last
    rollback_keeps_the_data_volume
}

rollback_keeps_the_data_volume() {
    mkdir notes
    echo default | tee notes/{changed,untouched}
    echo 'deployment: notes' >jaco.yaml
    sed -i -e '/entrypoint:\|command:\|tmpfs:/d' -e "s|volumes: .*|volumes: ['./notes:/notes']|" \
        -e "s|pidof sleep|'true'|" compose.yaml
    apply

    echo 'services: [{name: app, binds: {./notes: data}}]' >>jaco.yaml
    apply
    jaco exec notes/app -- sh -c 'echo mine >/notes/changed'

    jaco rollback notes --wait
    prints '^mine.default$' jaco exec notes/app -- cat /notes/changed /notes/untouched
    fails 'in use by' jaco volume remove notes/./notes
}

folders_modes_and_owners_last() {
    local name
    for name in folder mode owner unchanged; do
        mkdir "$name"
        echo default >"$name/file"
    done
    echo 'deployment: access' >jaco.yaml
    cat >compose.yaml <<END
services:
  app:
    image: $REGISTRY/sleep:1
    entrypoint: [sh, -c, 'chown -R 1883 /unchanged && exec sleep 1d']
    command: []
    stop_signal: SIGKILL
    healthcheck: {test: pidof sleep, interval: 1s}
    deploy: {update_config: {monitor: 1s}}
    volumes: ['./folder:/folder', './mode:/mode', './owner:/owner', './unchanged:/unchanged']
    tmpfs: [/unchanged/deep/cache]
END
    apply
    jaco exec access/app -- sh -c 'mkdir /folder/new && chmod 600 /mode/file'
    jaco exec access/app -- chown 33 /owner/file

    jaco restart access --recreate --wait
    prints '^600.33$' jaco exec access/app -- \
        sh -c 'test -d /folder/new && stat -c %a /mode/file && stat -c %u /owner/file'
}

# Checks that each replica has the files of the project.
has_site() {
    local sum='find . -type f | sort | xargs cat | md5sum' replica
    for replica in $(jaco ps -o json | grep -o 'shop-web-[0-9]*' | sort -u); do
        prints "$(cd site && LC_ALL=C eval "$sum")" jaco exec "$replica" -- sh -c "cd /site && $sum"
    done
    prints "$(md5sum <geo.db)" jaco exec shop/web -- sh -c 'md5sum </geo.db'
}

large() {
    mkdir -p site/{0..9}
    for number in {1..3500}; do echo "$number" >"site/$((number % 10))/$number"; done
    head --bytes 17M /dev/urandom >geo.db
    write_shop
    echo 'services: [{name: web, binds: {./site: config}}]' >>jaco.yaml
    sed -i 's|volumes: \["data:/data"|&, ./site:/site:ro, ./geo.db:/geo.db:ro|' compose.yaml
    deploy_with_backup
    has_site

    # They would fill the memory of a small node.
    omits ' /site tmpfs' jaco exec shop/web -- cat /proc/mounts

    echo edited >site/1/1
    apply
    has_site

    echo 1 >site/1/1
    jaco backup restore shop --yes
    has_site
}

shapes() {
    mkdir -p site/{public,uploads,cache/views}
    echo page >site/public/index.html
    ln -s ../uploads site/public/storage
    ln -s index.html site/public/home.html
    cp -a site fresh
    printf 'deployment: shop\nservices: [{name: app, binds: {./fresh: config}}]\n' >jaco.yaml
    cat >compose.yaml <<END
volumes: {uploads: {}}
services:
  app:
    image: $REGISTRY/sleep:1
    stop_signal: SIGKILL
    volumes: ['./site:/site:ro', 'uploads:/site/uploads', './fresh:/fresh']
END
    apply

    for root in /site /fresh; do
        inside "test -d $root/cache/views && echo picture >$root/uploads/new"
        prints '^picture.page$' inside "cat $root/public/storage/new $root/public/home.html"
        inside "test \$(stat -c %Y $root/public/index.html) -gt 1000000000"
    done
}
