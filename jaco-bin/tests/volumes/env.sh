# shellcheck shell=bash
# Functions for the transcripts in this folder.

# The test mounts a small file system at `disk`.
STORE=$(dirname "$DATA")/disk/store

# project <deployment> <jaco.yaml> [<keys of the volume>]: writes a service with the volume `data`.
project() {
    printf 'deployment: %s\n%s\n' "$1" "$2" >jaco.yaml
    cat >compose.yaml <<END
services:
  db: {image: "$REGISTRY/sleep:1", volumes: ["data:/data"], stop_grace_period: 1s}
volumes: {data: {${3:-}}}
END
}

# inside <script>: runs a script in the volume of shop/db.
inside() {
    jaco exec shop/db -- sh -c "cd /data; $1"
}

# Prints the path of the largest file of a repository.
largest_pack() {
    find "$STORE/shop/jaco_shop_data/data" -type f -printf '%s %p\n' | sort -n | sed -n '$s/[0-9]* //p'
}
