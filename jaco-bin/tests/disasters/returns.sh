# shellcheck shell=bash
# shellcheck disable=SC2154 # run.sh sets `store`.
# Hosts and disks that return from the past.

disk=(data docker/volumes/jaco_shop_db)

save_disk() {
    daemon kill 1
    tar -C "$HOSTS/1" -cf ~/disk.tar "${disk[@]}"
    daemon start 1
}

# Puts back the given folders, or all.
boot_from_old_disk() {
    (($#)) || set -- "${disk[@]}"
    power_off 1
    (cd "$HOSTS/1" && rm -r "$@" && tar -xf ~/disk.tar "$@")
    daemon start 1
}

# Deploys before other hosts join, so that the volume is on the first.
start_shop() {
    init
    write_shop "$@"
    jaco apply jaco.yaml --wait
    put first
}

# Waits for two standby copies, of which the second has begun after this call.
await_copy() {
    for _ in 1 2; do
        touch ~/mark
        eventually prints . find "$HOSTS"/[23]/data -path '*/standby/*/snapshots/*' -newer ~/mark
    done
    eventually omits 'standby' jaco status shop
}

# Collects the notifications of the first host in ~/notified.
add_receiver() {
    mkdir ~/cgi-bin
    printf '#!/bin/sh\ncat >>%s\nprintf "Content-Length: 0\\r\\n\\r\\n"\n' ~/notified >~/cgi-bin/hook
    chmod +x ~/cgi-bin/hook
    enter busybox httpd -f -p 127.0.0.1:8099 -h ~ &

    eventually get --data ready http://127.0.0.1:8099/cgi-bin/hook
    echo http://127.0.0.1:8099/cgi-bin/hook | jaco notify add webhook ops
}

lost_majority() {
    start_shop
    join 2 3
    await_voters
    echo "  web: {image: $REGISTRY/web:1, restart: always, deploy: {mode: global}}" >>compose.yaml
    jaco apply jaco.yaml --wait
    jaco env set shop WORD=kept
    add_receiver
    # The next entry ensures that the commit index on disk includes the receiver.
    jaco node label node-1 zone=north

    power_off 1 2 3
    daemon start 1
    serves first
    eventually prints shop-web docker ps
    follow 'Most hosts are lost'
    prints first tar -xOf db.tar.gz volume/row
    prints kept jaco env list shop --show-secrets
    eventually grep -q 'reaches no majority' ~/notified
    [[ $(jaco doctor || true) != *51820* ]]

    power_off 1
    on 3 recover
    eventually on 3 fails 'was lost with node-1' jaco doctor

    daemon start 1
    daemon start 2
    eventually fails 'has forked: node-3' follow 'The site is down'
    eventually omits shop-db docker ps
    eventually on 2 fails 'has forked' jaco env set shop WORD=other

    follow 'The cluster has forked'
    rejoin 3
    on 3 serves first
}

# Joins the first host, which is leaving, to the cluster of another.
rejoin() {
    eventually test ! -e "$HOSTS/1/state.key"
    systemctl restart
    on "$1" join 1
}

old_volume() {
    start_shop 'volumes: {db: {standby: 5s}}'
    join 2 3
    await_voters
    await_copy
    save_disk

    eventually put second
    await_copy
    boot_from_old_disk
    eventually on 2 fails 'older than its last copy' jaco doctor
    fails . row
    follow 'A volume is lost or outdated'
    serves first

    put third
    await_copy
    boot_from_old_disk docker/volumes/jaco_shop_db
    eventually fails 'older than its last copy' jaco doctor
    follow 'A host is lost'
    serves third
    follow 'A host is lost' 2
    prints first tar -xOf other.tar.gz volume/row
}

old_host() {
    start_shop 'backup: {schedule: "0 0 1 1 *", keep: 1}'
    jaco backup store "$store" --save-password store-password
    jaco backup create shop
    save_disk

    eventually put second
    jaco backup create shop
    await_saved_state
    boot_from_old_disk
    eventually fails 'older than its last copy' jaco doctor
    eventually fails 'has gone backwards' jaco doctor
    fails . row
    fails 'older than its last copy' jaco backup create shop

    follow 'Data is damaged'
    serves second
    jaco backup create shop

    join 2
    jaco scale shop/db=0 --wait
    (cd "$HOSTS/1" && rm -r "${disk[1]}" && tar -xf ~/disk.tar "${disk[1]}")
    eventually fails 'older than its last copy' jaco volume move shop/db --wait
}

old_voter() {
    start_shop
    join 2
    eventually expect '[01]' 'two survive the loss of the other node' jaco doctor
    save_disk
    eventually jaco env set shop LATER=1
    on 2 prints LATER jaco env list shop

    boot_from_old_disk
    eventually fails 'has started from an old disk' jaco doctor
    eventually on 2 fails 'node-1 lacks changes' jaco doctor
    fails 'has forked' jaco env set shop OTHER=1
    eventually omits shop-db docker ps

    follow 'The cluster has forked'
    eventually test ! -e "$HOSTS/1/state.key"
    on 2 recover
    eventually on 2 prints LATER jaco env list shop
    rejoin 2
    serves first
}
