# shellcheck shell=bash
# Migrations that pass, fail, and leave data on which the old version cannot start.

migrate_with() {
    cat >compose.override.yaml <<END
services:
  web:
    entrypoint: [httpd, -f, -h, /data]
    pre_start: [{image: "$REGISTRY/sleep:1", command: [sh, -c, "$1"]}]
END
}

migrate_in_a_job() {
    cat >compose.override.yaml <<END
services:
  migrate:
    image: $REGISTRY/sleep:1
    entrypoint: [sh, -c, "sleep 7; $2"]
    deploy: {mode: replicated-job}
    volumes: ["$1"]
END
}

main() {
    write_shop
    echo "services: [{name: web, verify: test ! -e /data/renamed}]" >>jaco.yaml
    deploy_with_backup

    migrate_with 'grep private-person /data/index.html && rm /data/index.html'
    prints 'of web passed in [0-9.]+ s.*old version still starts' jaco plan --rehearse

    migrate_with 'echo no such column; exit 1'
    expect 4 'no such column.*of web failed in [0-9.]+ s.*the update failed' jaco plan --rehearse

    migrate_with 'touch /data/renamed'
    sed -i 's/verify: test !/verify: test/' jaco.yaml
    expect 4 'the old version fails.*verify of web failed' jaco plan --rehearse
    sed -i 's/verify: test/verify: test !/' jaco.yaml

    migrate_in_a_job /srv:/data true
    fails 'migrate cannot access its host' jaco plan --rehearse

    # The job fails after it has counted as running.
    migrate_in_a_job data:/data 'echo no such table; exit 1'
    expect 4 'no such table.*the update failed' jaco plan --rehearse

    # The update leaves `web` running.
    migrate_in_a_job data:/data 'touch /data/broken'
    expect 4 '"old_version_starts": false' jaco plan --rehearse -o json

    fails '' timeout 3 jaco plan --rehearse
    eventually omits rehearsal jaco preview list

    prints '^index.html$' jaco exec shop/web -- ls /data
    prints 'Current revision: 1 ' jaco plan
    eventually omits rehearsal docker volume ls
}
