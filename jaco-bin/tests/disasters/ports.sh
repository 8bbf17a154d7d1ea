# shellcheck shell=bash disable=SC2154
# Published ports of two nodes. The third host is a client outside the cluster. `run.sh` sets `tests`.

run() (enter "$@")

# Runs `ports_client.py` on the client: client <command> <node or address> <port>.
client() {
    local server=$2
    [[ $server != [12] ]] || server=$(on "$2" address)
    on 3 run python3 -u "$tests/disasters/ports_client.py" "$1" "$server" "${@:3}"
}

form() {
    init
    join 2
    own=$(on 3 address)
    for node in 1 2 3; do on $node ip address add "fd00::$node/64" dev eth0 nodad; done
}

main() {
    form
    deploy_mirror

    addresses_are_kept_or_foreign
    firewall_of_the_host_applies
    forward_rules_apply_as_under_docker
    rules_return_after_a_flush
    connection_outlasts_a_daemon_and_an_update

    jaco delete shop --yes
    eventually omits jaco_ports run nft list tables
}

# The service sends each client its address, and then echoes. Its first network has no way out.
deploy_mirror() {
    echo 'deployment: shop' >jaco.yaml
    cat >compose.yaml <<END
networks: {back: {internal: true}, front: {}}
services:
  mirror:
    image: $REGISTRY/tcp-echo:1
    networks: [back, front]
    ports: ['53:7', '2001:7', {target: 7, published: 2000, mode: host}]
    deploy: {update_config: {monitor: 1s}, placement: {constraints: [node.hostname == node-1]}}
    stop_signal: SIGKILL
    stop_grace_period: 10m
    configs: [{source: serve, target: /serve, mode: 0o755}]
    environment: {SERVE: /serve}
configs:
  serve:
    content: |
      #!/bin/sh
      echo \$\$(netstat -tn | awk '/ESTABLISHED/ {print \$\$5}')
      exec cat
END
    prints 'mirror sees clients.*192.88.99' jaco validate

    (enter python3 -m http.server 2001) &
    eventually get http://127.0.0.1:2001 >/dev/null
    jaco apply jaco.yaml --no-wait
}

addresses_are_kept_or_foreign() {
    eventually prints "$own" client greet 1 53
    prints "$own" client greet 1 2000
    eventually prints 192.88.99.2 client greet 2 53
    fails refused client greet 2 2000
    prints 192.88.99.1 client greet fd00::1 53
    prints 192.88.99.2 client greet fd00::2 53

    # Containers still have their own DNS, and another program keeps its port.
    prints 'Name:.mirror' jaco exec shop/mirror -- nslookup -type=a mirror
    prints compose.yaml on 3 get "http://$(address):2001"
    kill %%

    # Taking the port replaces the table, with its record of recent flows.
    eventually prints "$own" client greet 1 2001
}

firewall_of_the_host_applies() {
    for node in 1 2; do
        on $node run iptables --wait --append INPUT --source "$own" --jump REJECT
        fails refused client greet $node 53
        on $node run iptables --wait --delete INPUT --source "$own" --jump REJECT
    done
}

forward_rules_apply_as_under_docker() {
    local ban=(DOCKER-USER --in-interface eth0 --source "$own" --match conntrack --ctstate NEW)
    run iptables --wait --insert "${ban[@]}" --jump REJECT
    fails refused client greet 1 53

    run iptables --wait --insert "${ban[@]}" --jump RETURN
    run nft 'table inet host {
        chain path { type filter hook prerouting priority -140; fib saddr . iif oif missing drop; };
        chain alias { type nat hook prerouting priority -100; tcp dport 2053 redirect to 53; };
    }'
    prints "$own" client greet 1 53
    prints 192.88.99.1 client greet 1 2053

    run nft 'add chain inet host closed { type filter hook forward priority 0; policy drop; }'
    run nft flush set ip jaco_ports delivered
    expect 28 . on 3 curl --connect-timeout 1 "http://$(address):53"
    fails 'published port 53.*inet host closed' jaco doctor

    run nft add rule inet host closed ct status dnat accept
    prints "$own" client greet 1 53
    run nft delete table inet host
}

rules_return_after_a_flush() {
    run nft delete table ip jaco_ports
    eventually prints "$own" client greet 1 53
}

connection_outlasts_a_daemon_and_an_update() {
    client hold 1 53 ~/release >~/held &
    local holder=$!
    eventually grep --quiet "$own" ~/held

    daemon kill 1
    prints "$own" client greet 1 2000
    daemon start 1

    eventually jaco restart shop --no-wait
    eventually prints 'mirror-1 +DRAINING' jaco status shop
    # Without clients, a draining replica would stop after at most 2 s.
    sleep 4
    touch ~/release
    wait $holder
    eventually omits mirror-1 jaco status shop
}

mail_and_dns() {
    form
    run "$tests/apps/push-images.sh" "$tests/../../target/apps" "$REGISTRY" postfix dnsmasq
    cat >compose.yaml <<END
services:
  subnet:
    image: $REGISTRY/postfix:debian
    environment: {TRUST: mynetworks_style=subnet}
    ports: ['25:25']
  private:
    image: $REGISTRY/postfix:debian
    environment: {TRUST: 'mynetworks=10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,100.64.0.0/10'}
    ports: ['587:25']
  dns:
    image: $REGISTRY/dnsmasq:debian
    ports: ['53:53', '53:53/udp']
END
    jaco init
    prints '"mode":"host".*"mode":"host"' cat jaco.yaml
    echo 'deployment: shop' >jaco.yaml
    jaco apply jaco.yaml --wait

    only_neighbours_can_relay
    for node in 1 2; do eventually prints 203.0.113.9 lookup $node; done
    prints 'from 198.51.100.3' jaco logs shop/dns
    containers_resolve_names

    dns_server_runs_next_to_jaco
}

only_neighbours_can_relay() {
    for port in 25 587; do
        eventually prints 250 relay_from_each_node $port
    done

    # The network of the hosts is private, so the client gets an address outside it.
    on 3 ip address add 198.51.100.3/32 dev eth0
    for node in 1 2; do
        on $node ip route add 198.51.100.3 dev eth0
        on 3 ip route add "$(on $node address)" dev eth0 src 198.51.100.3

        for server in $node fd00::$node; do
            for port in 25 587; do prints 'Relay access denied' client relay "$server" $port; done
        done
    done
}

relay_from_each_node() {
    for node in 1 2; do on $node run python3 "$tests/disasters/ports_client.py" relay 127.0.0.1 "$1"; done
}

lookup() { on 3 run busybox nslookup -type=a home.test "$(on "$1" address)"; }

containers_resolve_names() {
    for service in subnet private; do
        prints 'Address: 10.244' jaco exec shop/$service -- nslookup -type=a subnet
    done
}

dns_server_runs_next_to_jaco() {
    sed -i '/dns:/,$d' compose.yaml
    jaco apply jaco.yaml --wait

    for node in 1 2; do
        eventually on $node docker run --detach --rm --publish 53:53/udp "$REGISTRY/dnsmasq:debian"
        eventually prints 203.0.113.9 lookup $node
    done
    containers_resolve_names
}
