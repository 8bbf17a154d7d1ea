# shellcheck shell=bash
# Several containers, and several nodes, never cost a bind its writes or a replica its volume.

# Writes a project: project <name> <settings of jaco.yaml> <service>...
project() {
    local service
    printf 'deployment: %s\n%s\n' "$1" "$2" >jaco.yaml
    cat >compose.yaml <<END
x-base: &base
  image: $REGISTRY/sleep:1
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1s}}
volumes: {data: {}}
services:
END
    for service in "${@:3}"; do
        echo "  ${service/\{/\{<<: *base, }" >>compose.yaml
    done
}

# Prints the keys of a service that runs a command, and then stays up.
runs() { echo "entrypoint: [sh, -c, '$1 && exec sleep 1d'], command: []"; }

apply() { jaco apply jaco.yaml --wait; }

# Prints the replicas of a deployment on a node.
replicas_on() { jaco status "$1" | awk -v node="$2" '$2 == "RUNNING" && $3 == node {print $1}'; }

main() {
    first_writes_meet
    project_owner_keeps_a_shared_folder
    owners_follow_a_service
    owners_move_out
    replica_waits_for_its_volume
}

unnamed_volumes() {
    unnamed_volume_is_not_replaced
    each_lost_volume_needs_a_choice
    apply_overtakes_a_delete
}

first_writes_meet() {
    mkdir uploads storage
    echo text | tee {uploads,storage}/README
    chown -R 1001:1001 storage

    project race '' \
        "web: {scale: 3, $(runs 'mktemp /uploads/new.XXXXXX'), volumes: ['./uploads:/uploads']}" \
        "cron: {$(runs 'touch /storage/cron'), volumes: ['./storage:/storage']}" \
        "php: {user: '33', $(runs 'touch /storage/php'), volumes: ['./storage:/storage']}"
    prints 'web can write to ./uploads' apply

    eventually prints 'race/./storage.*race/./uploads' jaco volume list race
    jaco restart race --recreate --wait
    prints '^6$' jaco exec race/web -- sh -c 'ls /uploads | grep -c new'
    omits 'other writes' jaco status race
    omits jaco_race jaco volume list race
    jaco delete race
}

project_owner_keeps_a_shared_folder() {
    mkdir site
    echo text >site/README
    chown -R 1000:1000 site

    project users '' \
        "first: {user: '2000', volumes: ['./site:/site']}" \
        "owner: {user: '1000', depends_on: [first], volumes: ['./site:/site']}"
    apply

    jaco exec users/owner -- touch /site/photo
    jaco exec users/first -- test -e /site/photo
    jaco delete users
}

owners_follow_a_service() {
    local node
    mkdir settings
    echo default | tee settings/{prepared,fixed}

    project owners '' \
        "init: {entrypoint: [chown, '1883', /settings/prepared], command: [], restart: 'no',
            volumes: ['./settings:/settings']}" \
        "app: {depends_on: {init: {condition: service_completed_successfully}},
            volumes: ['./settings:/settings']}"
    apply
    jaco exec owners/app -- chown 33 /settings/fixed

    node=$(jaco status owners | awk '/^owners-app/ {print $3}')
    jaco node drain "$node" --move-volumes
    prints '^1883.33$' jaco exec owners/app -- stat -c %u /settings/{prepared,fixed}
    jaco node undrain "$node"

    echo 'services: [{name: app, binds: {./settings: data}}, {name: init, binds: {./settings: data}}]' \
        >>jaco.yaml
    apply
    prints '^33$' jaco exec owners/app -- stat -c %u /settings/fixed

    jaco exec owners/app -- chown 44 /settings/fixed
    jaco restart owners/app --recreate --wait
    prints '^44$' jaco exec owners/app -- stat -c %u /settings/fixed
    jaco delete owners
}

owners_move_out() {
    mkdir -p leaving/etc
    (
        cd leaving || exit
        echo default | tee etc/main.conf single.conf
        project leaving '' "app: {volumes: ['./etc:/c', './single.conf:/single.conf']}"
        apply
        jaco exec leaving/app -- chown 33:34 /c /c/main.conf /single.conf

        jaco move-out ../left --yes
        prints '^33:34.33:34.33:34$' stat -c %u:%g ../left/{etc,etc/main.conf,single.conf}
        prints '^0.0$' stat -c %u etc/main.conf single.conf
    )
}

replica_waits_for_its_volume() {
    project split 'services: [{name: app, replicas: 2, volumes: per-node}]' \
        "app: {volumes: ['data:/data']}"
    apply
    jaco stop split --wait
    lose_volume jaco_split_data

    fails 'split/data is missing on node-1' jaco start split --wait
    eventually prints split-app replicas_on split node-2
    fails 'jaco volume remove split/data --node node-1' jaco doctor
    fails 'no such volume' docker volume inspect jaco_split_data

    local survivor
    survivor=$(replicas_on split node-2)
    jaco volume remove split/data --node node-1
    eventually prints split-app replicas_on split node-1
    prints "^$survivor$" replicas_on split node-2
    omits missing jaco status split

    # A restore by hand creates the volume without labels.
    jaco stop split --wait
    lose_volume jaco_split_data
    docker run --rm --volume jaco_split_data:/data --entrypoint touch "$REGISTRY/sleep:1" /data/back

    fails 'split/data is missing on node-1' jaco start split --wait
    jaco volume adopt split/data --node node-1 --yes
    prints back docker exec "$(replicas_on split node-1)" ls /data
}

# Docker removes no volume that a stopped container mounts.
lose_volume() {
    docker container prune --force
    docker volume rm "$1"
}

unnamed_volume_is_not_replaced() {
    project plain 'services: [{name: app, placement: hosts, hosts: [node-1]}]' \
        "app: {volumes: ['/data']}"
    apply
    jaco stop plain --wait
    lose_volume "$(docker volume ls --quiet --filter name=jaco_plain_app)"

    fails 'plain/app:/data is missing on node-1' jaco start plain --wait
    omits jaco_plain docker volume ls

    jaco stop plain --wait
    jaco volume remove plain/app:/data --node node-1
    jaco start plain --wait
}

each_lost_volume_needs_a_choice() {
    project mixed 'services: [{name: app, placement: hosts, hosts: [node-1]}]' \
        "app: {volumes: ['data:/data', '/extra']}"
    apply
    jaco exec mixed/app -- touch /data/kept
    jaco stop mixed --wait
    jaco backup export mixed/data mixed.tar.gz
    lose_volume "$(docker volume ls --quiet --filter name=jaco_mixed_app)"

    fails 'mixed/app:/extra is missing on node-1' jaco start mixed --wait
    fails 'has no volume "app:/extra"' jaco backup export mixed/app:/extra extra.tar.gz
    jaco stop mixed --wait
    lose_volume jaco_mixed_data

    fails 'is missing on node-1' jaco start mixed --wait
    jaco volume import mixed/data mixed.tar.gz
    eventually fails 'mixed/app:/extra is missing on node-1' jaco doctor
    omits mixed-app docker ps

    jaco volume remove mixed/app:/extra
    eventually prints kept jaco exec mixed/app -- ls /data
}

# The database outlasts the delete, because its client is slow to stop.
apply_overtakes_a_delete() {
    project again '' "db: {volumes: ['/data']}" \
        "web: {$(runs 'trap "" TERM'), depends_on: [db], stop_signal: SIGTERM, stop_grace_period: 5s}"
    apply
    jaco exec again/db -- touch /data/old

    jaco delete again --no-wait
    apply
    jaco exec again/db -- touch /data/new
    jaco restart again/db --recreate --wait
    prints '^new.old$' jaco exec again/db -- ls /data
}
