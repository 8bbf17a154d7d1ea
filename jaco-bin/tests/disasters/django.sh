# shellcheck shell=bash
# shellcheck disable=SC2154 # run.sh sets `tests`.
# The Django stack up to the loss of its hosts, its registry and its folder.

# shellcheck disable=SC2016 # Compose expands the variable.
main() {
    (enter "$tests/apps/push-images.sh" "$tests/../../target/apps" "$REGISTRY" \
        nginx python postgres redis)
    cp -r "$tests"/apps/stacks/django/{Dockerfile,compose.yaml,jaco.yaml,nginx.conf,gallery} .
    sed -i 's/correct-horse/${PASSWORD}/; /image: .*gallery$/d' compose.yaml
    sed -i 's/^environment: .*/environment: [cluster]/' jaco.yaml
    printf '  - {name: redis, disposable: [/data]}\nbackup: "0 0 1 1 *"\n' >>jaco.yaml
    jaco env set django PASSWORD=production-password "REGISTRY=$REGISTRY" RELEASE=1
    jaco deploy

    for number in {1..50}; do
        echo "row $number" >"$number.txt"
        get --header 'Host: gallery.test' --form "file=@$number.txt" http://127.0.0.1/ >/dev/null
    done
    jaco backup create django
    jaco exec django/postgres -- psql -Atc 'SELECT id, file FROM gallery_upload ORDER BY id' >~/rows
    eventually prints ' [4-6] +django' jaco backup list

    power_off 1 2 3
    daemon kill registry
    rm -r ~/shop "$HOSTS"/[123]/{data,state.key}
}
