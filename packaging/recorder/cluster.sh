#!/usr/bin/env bash
# Records the disks and backups of a three-host cluster that runs a released commit, into
# jaco-bin/tests/recorded. jaco-bin/tests/support/recordings.rs describes the archive.
#
#   cluster.sh <commit> <folder with its jaco and jacod>
#
# A release gets the steps for which it has a command. The keys belong to this cluster alone.
set -euo pipefail
cd "$(dirname "$0")/../.."

commit=$1
binaries=$(realpath "$2")
output=$PWD/jaco-bin/tests/recorded/$commit.tar.xz
program=$PWD/target/debug/jaco-lab
name=r$commit
lab=/var/lib/jaco-bed/$name
registry=10.99.0.254:5000
recording=$(mktemp -d)

lab() { "$program" --name "$name" "$@"; }
on() { lab run "$1" -- env XDG_CONFIG_HOME="$lab/config" "${@:2}"; }
jaco() { on 1 jaco "$@"; }
has() { "$binaries/jaco" help "$@" >/dev/null 2>&1; }

# Repeats a command for up to two minutes.
await() {
    local deadline=$((SECONDS + 120))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || { echo "timed out: $*" >&2 && exit 1; }
        sleep 1
    done
}

freeze() {
    for host; do kill -STOP "$(grep -oP '"pid":\K\d+' "$lab/$host/jacod.pid")"; done
}

shows() { jaco "${@:2}" -o json | grep -E "$1"; }
has_voters() { [ "$(jaco cluster status | grep -c 'READY *VOTER')" = 3 ]; }
apply() { jaco apply "$recording/projects/$1/jaco.yaml" --wait --timeout 3m; }

form_cluster() {
    lab up --hosts 3 --binaries "$binaries"

    for host in 1 2 3; do
        cat >"$lab/$host/jacod.yaml" <<END
data_dir: $lab/$host/data
hostname: node-$host
unix_socket: $lab/$host/jaco.sock
docker_host: unix://$lab/$host/docker.sock
acme_enabled: false
END
        if has secret; then
            echo "runtime_dir: $lab/$host/memory"
        else
            echo "listen_addr: 10.99.0.$host:7000"
            echo "cluster_addr: 10.99.0.$host:7001"
        fi >>"$lab/$host/jacod.yaml"
        lab fault start-daemon "$host"
    done

    jaco cluster init --no-systemd-enable >/dev/null
    for host in 2 3; do
        read -ra join < <(jaco node issue-join-token)
        on "$host" "${join[@]}" --no-systemd-enable
    done
    await has_voters
}

# Writes a project with the keys of the first release. Its services use most keys of a container,
# so that a change to the spec hash shows.
write_site() {
    mkdir -p "$recording/projects/site"
    cd "$recording/projects/site"
    echo "GREETING=hello $1" >web.env
    echo "listen $1" >site.conf
    echo "correct-horse-$1" >password

    cat >jaco.yaml <<END
deployment: site
routes:
  - {domain: site.test, service: web, port: 80, tls: off}
  - {domain: site.test, path: /api, strip_path: true, service: web, port: 80, tls: off}
services:
  - {name: web, replicas: 2}
  - {name: agent, placement: global}
END
    cat >compose.yaml <<END
services:
  web:
    image: $registry/web:1
    env_file: web.env
    ports: ['8080:80']
    networks: {front: {aliases: [www]}, back: {}}
    configs: [{source: site, target: /etc/site.conf}]
    secrets: [password]
    healthcheck: {test: [CMD, 'true'], interval: 1s, timeout: 3s, retries: 5}
    stop_grace_period: 1s
    restart: always
    depends_on: {setup: {condition: service_completed_successfully}}
  setup: {image: '$registry/sleep:1', entrypoint: ['true'], restart: 'no', networks: [back]}
  agent:
    image: $registry/sleep:1
    user: '1000:1000'
    working_dir: /tmp
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    init: true
    labels: {team: web}
    extra_hosts: ['db.test:192.0.2.1']
    ulimits: {nofile: {soft: 1024, hard: 2048}}
    deploy: {resources: {limits: {memory: 64M}, reservations: {memory: 16M}}}
    stop_signal: SIGKILL
    restart: always
  db:
    image: $registry/sleep:1
    volumes: ['rows:/rows']
    networks: [back]
    stop_signal: SIGKILL
    restart: always
networks: {front: {}, back: {internal: true}}
volumes: {rows: {}}
configs: {site: {file: site.conf}}
secrets: {password: {file: password}}
END
    cd "$OLDPWD"
}

# Writes a project with backups, a standby copy, a secret of the cluster, a copied folder and a
# migration.
write_shop() {
    mkdir -p "$recording/projects/shop/static"
    cd "$recording/projects/shop"
    echo "page $1" >static/index.html

    cat >jaco.yaml <<END
deployment: shop
routes: [{domain: shop.test, service: web, port: 80, tls: off, allow: [10.0.0.0/8]}]
backup: {schedule: '0 0 1 1 *'}
volumes: {db: {standby: 24h}}
END
    local keys=
    if has rollout; then
        echo "environment: [cluster]" >>jaco.yaml
        echo "services: [{name: web, rollout: {canary: 10}}]" >>jaco.yaml
        keys="pre_start: [{command: [sh, -c, 'echo $1 >/db/schema']}]"
    fi

    cat >compose.yaml <<END
services:
  web:
    image: $registry/web:1
    environment: [RELEASE=$1, 'TOKEN=\${TOKEN:-none}']
    volumes: ['./static:/static:ro']
    secrets: [key]
    stop_signal: SIGKILL
    restart: always
  db:
    image: $registry/sleep:1
    volumes: ['db:/db']
    stop_signal: SIGKILL
    restart: always
    $keys
volumes: {db: {}}
secrets: {key: {external: true}}
END
    cd "$OLDPWD"
}

deploy_site() {
    jaco node label node-2 zone=b
    jaco token issue --name ci >/dev/null
    jaco token issue --name former >/dev/null
    jaco token revoke former

    for release in 1 2; do
        write_site "$release"
        apply site
    done
    jaco scale site/web=3
    jaco rollback site --to 2
}

deploy_shop() {
    jaco network create shared
    printf battery-staple | jaco secret set key
    ! has env || jaco env set shop TOKEN=stored-value

    mkdir "$lab/store"
    jaco volume store "$lab/store" | grep -oE '[0-9a-f]{64}' >"$recording/store-password"

    write_shop 1
    apply shop
    await jaco exec shop/db -- sh -c 'seq 1000 >/db/rows'
    jaco volume snapshot shop
    await shows '"standby_node": "node' volume status
}

# Saves what the release prints. A file has the name of its command.
save_views() {
    local views=("get deployments" "get routes" "node list" "token list" "secret list"
        "network list" "volume status" "env list shop" "rollout status shop"
        "volume snapshots shop" "audit --type apply,token_issue,token_revoke")
    for deployment in site shop; do
        views+=("status $deployment" "history $deployment" "get deployment $deployment")
    done

    mkdir -p "$1"
    for view in "${views[@]}"; do
        read -ra words <<<"$view"
        jaco "${words[@]}" -o json >"$1/$view.json" 2>/dev/null || rm "$1/$view.json"
    done
}

# Kills all daemons at once, and saves their files and the names of their containers and volumes.
save_disks() {
    freeze 1 2 3

    for host in 1 2 3; do
        lab fault kill-daemon "$host"
        mkdir -p "$1/$host"
        cp -a "$lab/$host/data" "$lab/$host/state.key" "$1/$host"
        on "$host" docker ps --all --no-trunc --format '{{json .}}' >"$1/$host/containers.jsonl"
        on "$host" docker volume ls --format '{{json .}}' >"$1/$host/volumes.jsonl"
    done
}

# Begins work that cannot end: a canary waits for a person, and the rest for a frozen host.
begin_work() {
    if has rollout; then
        write_shop 2
        apply shop
    fi

    if has volume move; then
        local home frozen
        home=$(jaco volume status -o json | grep -m1 '"node"' | tr -dc 0-9)
        frozen=$(jaco cluster status -o json | grep -m1 '"leader"' | tr -dc 0-9)$home
        frozen=$(tr -d "$frozen" <<<32 | head -c1)
        [ -n "$frozen" ] || { echo "no host is idle; record again" >&2 && exit 1; }

        freeze "$frozen"
        jaco volume move shop/db --to "node-$frozen" --no-wait
        on 1 timeout 2 jaco state rotate-key || true
    fi

    local yes=()
    ! "$binaries/jaco" help delete | grep -q -- --yes || yes=(--yes)
    on 1 timeout 5 jaco delete site "${yes[@]}" || true
}

trap 'lab down; rm -rf "$recording"' EXIT
form_cluster
deploy_site
! has volume store || deploy_shop
await shows '"status": "active"' get deployments
sleep 10

save_views "$recording/settled/printed"
! has backup || jaco backup --output "$recording/state.backup"
cp -a "$recording/projects" "$recording/settled"
save_disks "$recording/settled"

for host in 1 2 3; do lab fault start-daemon "$host"; done
await has_voters
begin_work
save_views "$recording/busy/printed"
save_disks "$recording/busy"

mv "$recording/projects" "$recording/busy"
[ ! -d "$lab/store" ] || cp -a "$lab/store" "$recording"
# Only the images of the lab have chunks of this size, and they would triple the archive.
find "$recording" -path '*/chunks/*' -size +500k -delete
mkdir -p "${output%/*}"
tar --create --sparse --sort=name --directory "$recording" . | xz -T1 >"$output"
