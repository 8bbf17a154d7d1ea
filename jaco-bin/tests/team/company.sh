# shellcheck shell=bash
# The operator of `long/company.rs`.

outside=${REGISTRY%:*}

main() {
    # Chromium aborts its requests when an interface gets an address.
    sysctl --quiet --ignore net.ipv6.conf.default.disable_ipv6=1
    fails 'Failed to connect' get "http://$outside:8099/"

    eventually get --proxy "$outside:3128" "http://$outside:8099/"
    echo "http://$outside:8099/hook" | jaco notify add discord ops
    prints content cat ~/chat
    echo correct-horse | jaco backup store s3://kept/shop --access-key backup-user \
        --endpoint "http://$outside:9000" >/dev/null
    echo 'correct horse' | jaco registry login "$REGISTRY" --username ci

    build_over_https
    follow_over_ssh
}

build_over_https() {
    write_shop
    sed -i 's|image: .*|build: .|; s|-h /data|-h /site|' compose.yaml
    echo 'backup: "0 0 1 1 *"' >>jaco.yaml
    cat >Dockerfile <<END
FROM $REGISTRY/sleep:1
RUN mkdir /site && wget -O /site/index.html http://$outside:8099/
END
    git init --quiet --initial-branch main
    commit first

    echo token | jaco source add shop "https://$outside:8443/shop" --username ci --every 1h \
        --build-on node-1
    eventually prints downloaded get https://shop.example.com/
    jaco exec shop/web -- sh -c 'head -c 2000000 /dev/urandom >/data/orders'
}

follow_over_ssh() {
    mkdir ~/blog
    cd ~/blog || return
    echo 'deployment: blog' >jaco.yaml
    cat >compose.yaml <<END
services:
  web:
    image: $REGISTRY/sleep:1
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 1s}}
END
    git init --quiet --initial-branch main
    commit first

    ssh-keygen -q -t ed25519 -N '' -f ~/host-key
    ssh-keygen -q -t ed25519 -N '' -f ~/key
    echo "127.0.0.1 $(cat ~/host-key.pub)" >~/known_hosts
    mkdir -p /run/sshd
    /usr/sbin/sshd -f /dev/null -h ~/host-key -o "AuthorizedKeysFile=$HOME/key.pub" \
        -o StrictModes=no -o PidFile=none -o PasswordAuthentication=no -o ListenAddress=127.0.0.1
    jaco source add blog "root@127.0.0.1:$HOME/blog" --key ~/key --known-hosts ~/known_hosts \
        --every 1h
}

push_to_both() {
    echo 'RUN echo second >/site/index.html' >>Dockerfile
    commit Second

    cd ~/blog || return
    echo '    environment: [EDITION=2]' >>compose.yaml
    commit Second
}

both_are_live() {
    eventually prints second get https://shop.example.com/
    eventually prints EDITION=2 jaco exec blog/web -- env
}

lose_orders() {
    eventually jaco backup create shop
    jaco exec shop/web -- rm /data/orders
}

# The restore cannot end while the proxy is frozen.
start_a_restore() {
    jaco backup restore shop/data --no-wait
    kill -STOP "$(cat ~/proxy.pid)"
}

orders_are_back() {
    kill -CONT "$(cat ~/proxy.pid)"
    eventually jaco exec shop/web -- test -s /data/orders || { jaco volume status && false; }
    eventually prints '"probation_millis": 0' jaco status shop -o json
}

damage_the_store() {
    find ~/kept -type f -size +1000k \
        -exec dd if=/dev/zero of={} bs=1 count=8 seek=500000 conv=notrunc status=none ';'
    fails 'store the data again' jaco backup create shop
    eventually prints shop/data cat ~/chat
}
