# shellcheck shell=bash
# shellcheck disable=SC2154 # run.sh sets `store`.
# The loss of hosts, addresses, keys and the registry.

wipe() {
    power_off "$host"
    rm -r "$HOSTS/$host"/{data,state.key}
    docker system prune --all --force >/dev/null
    for volume in $(docker volume ls --quiet); do docker volume rm "$volume"; done
    daemon start "$host"
}

add_built_service() {
    printf 'FROM %s/web:1\nRUN echo built >/origin\n' "$REGISTRY" >Dockerfile
    echo '  app: {build: ., stop_signal: SIGKILL}' >>compose.yaml
}

store_files() { find "$store" -type f -printf '%p %T@\n' | sort; }

total_loss() {
    init
    jaco backup store "$store" --save-password store-password
    omits "$(<store-password)" jaco backup store "$store" --password-file store-password
    write_shop 'backup: "0 0 1 1 *"'
    add_built_service
    jaco env set shop WORD=kept
    jaco token issue before-the-loss --all
    jaco deploy
    put saved
    jaco backup create shop

    eventually prints ' 2 +shop' jaco backup list
    data_directory_is_lost
    daemon kill registry
    rm jaco.yaml compose.yaml Dockerfile
    on 2 drill
    follow 'Data is damaged'
    serves saved
    undo_newest_backup

    power_off 1
    host=2
    wipe
    init
    follow 'Everything is lost'
    prints saved row
    prints built jaco exec shop/app -- cat /origin
    prints kept jaco env list shop --show-secrets

    omits before-the-loss jaco token list
    fails 'another --at' jaco backup restore-cluster "$store" --password-file store-password --at 2099-01-01
    put later
    follow 'Everything is lost'
    prints later row
    jaco backup create shop

    jaco env remove shop WORD
    jaco backup restore shop --old-values
    prints kept jaco env list shop --show-secrets

    daemon start 1
    eventually on 1 expect '[01]' 'a restored copy of this cluster runs on node-2' jaco doctor
}

undo_newest_backup() {
    local before
    before=$(date --utc +%FT%TZ)
    sleep 1
    put damaged
    jaco backup create shop
    jaco backup restore shop/db --at "$before"
    await_saved_state
}

# The backup is from before a rotation, and the volume is newer than its snapshot.
data_directory_is_lost() {
    jaco backup --output state.backup
    jaco cluster rotate-key
    put newest
    cp "$HOSTS/1/state.key" .

    power_off 1
    truncate --size 4096 "$HOSTS"/1/data/raft/*.redb
    fails 'jaco explain storage_failed' enter timeout 20 jacod --config "$HOSTS/1/jacod.yaml"
    rm -r "$HOSTS/1/data"
    follow 'From a backup of the state'
    serves newest
    eventually prints superseded jaco backup list
}

drill() {
    local before production
    production=$(on 1 address)
    init
    printf '%064d\n' 0 >wrong-password
    fails 'does not open' jaco backup restore-cluster "$store" --password-file wrong-password
    fails 'still respond' follow 'Everything is lost'

    # Only the drill could write to the store from here on.
    daemon kill 1
    before=$(store_files)
    prints 'The drill took' follow 'Rehearse it'
    prints saved row
    put drill
    fails 'takes no backups' jaco backup create shop
    [[ $(store_files) == "$before" ]]

    daemon start 1
    on 1 serves newest
    prints newest get --header 'Host: shop.test' "http://$production/db/row"
    fails . jaco exec shop/app -- nc -w 2 "$production" 80
}

grown_cluster() {
    local old
    init
    echo 'deployment: shop' >jaco.yaml
    printf 'services:\n  web: {image: %s/web:2}\n' "$REGISTRY" >compose.yaml
    add_built_service
    jaco deploy
    daemon kill registry

    join 2 3
    await_voters
    eventually omits 'has the image' jaco plan --lose node-1

    host=3
    old=$(address)
    ip address del "$old/24" dev eth0
    ip address add "${old}3/24" dev eth0
    sed -i "1s/^{/{\"advertise_addr\": \"${old}3\",/" "$HOSTS/3/jacod.yaml"
    follow 'A host has a new address'
    eventually prints "${old}3" jaco cluster status
    eventually jaco network check

    power_off 1
    eventually prints built jaco exec shop/app -- cat /origin
    eventually jaco exec shop/web -- true
}

damaged_store_and_surviving_volume() {
    local chunk
    init
    jaco backup store "$store-old" --save-password old-password
    write_shop 'backup: "0 0 1 1 *"'
    jaco apply jaco.yaml --wait
    put saved
    jaco backup create shop
    jaco backup store "$store" --new --save-password store-password
    eventually prints ' 1 +shop +node-1.*shop/db' jaco backup list
    jaco backup create shop

    chunk=$(find "$store/jaco_cluster" -type f -size +100k -print -quit)
    truncate --size 10 "$chunk"
    mv "$store/shop" ~/hidden
    eventually after_change prints . find "$chunk" -size +100k
    eventually after_change fails 'backups of jaco_shop_db are gone' jaco doctor
    mv ~/hidden "$store/shop"

    put newest
    power_off 1
    rm -r "$HOSTS"/1/{data,state.key}
    daemon start 1
    init
    expect 4 'jaco volume adopt shop/db' follow 'Everything is lost'
    follow 'A volume is lost or outdated'
    follow 'Everything is lost'
    prints newest row
}

after_change() { jaco node label node-1 "turn=$RANDOM" >/dev/null && "$@"; }
