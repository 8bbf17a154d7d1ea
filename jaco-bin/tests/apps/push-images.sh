#!/bin/bash
# Cuts images out of a Debian root and pushes them to the registry of a test cluster:
#
#   push-images.sh <cache directory> <registry> <name>...
#
# images/<name>.sh defines an image with the functions below. Its archive is cached until that file
# or this one changes.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
cache=$1
registry=$2
shift 2
root=$cache/root
[ -d "$root" ] || { echo "$root is missing: run make test-apps" >&2; exit 1; }

# Copies files and folders from the Debian root, with the targets of their links.
take() {
    chroot "$root" sh -c "tar -c --dereference --hard-dereference --ignore-failed-read \
        --exclude='*.po' --exclude='*.mo' --exclude='llvmjit*' --exclude=bitcode $* 2>/dev/null" |
        tar -x --keep-directory-symlink
}

# Writes standard input to an executable file.
put() { install -D /dev/stdin ".$1"; }

# Creates a folder that belongs to a user.
folder() { install -d -m "${3:-755}" -o "$(chroot "$root" id -u "$1")" ".$2"; }

# Adds a Dockerfile instruction, such as `EXPOSE 80`.
setting() { echo "$*" >>"$image.settings"; }

take_libraries() {
    local programs libraries
    programs=$(find . -type f \( -name '*.so' -o -path '*bin/*' \) ! -path '*/ebin/*' | cut -c2-)
    # ldd fails for scripts, and for files that an image adds itself.
    libraries=$(chroot "$root" ldd $programs 2>/dev/null | grep -oP '\s\K/\S+(?= \()' || true)
    # shellcheck disable=SC2046 # One argument for each file.
    take $(sort -u <<<"$libraries")
}

cut_image() (
    rm -rf "$image.tree" "$image.settings"
    mkdir -p "$image.tree"
    cd "$image.tree"

    mkdir -p usr/{bin,sbin,lib,lib64} run var/log
    ln -s usr/{bin,sbin,lib,lib64} .
    install -d -m 1777 tmp var/tmp
    take /usr/bin/busybox /etc/passwd /etc/group /etc/nsswitch.conf '/usr/lib/*/libgcc_s.so.1'
    setting ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin

    # shellcheck source=/dev/null
    source "$here/images/$name.sh"

    take_libraries
    for applet in $(chroot . busybox --list); do
        [ -e "usr/bin/$applet" ] || ln -s busybox "usr/bin/$applet"
    done

    tar -cf "$image.new" .
    mv "$image.new" "$image.tar"
    rm -rf "$image.tree"
)

mkdir -p "$cache/images"
for name in "$@"; do
    image=$cache/images/$name-$(cat "$0" "$here/images/$name.sh" | sha256sum | cut -c1-12)
    # Several stacks can need the same image at the same time.
    (flock 9; [ -e "$image.tar" ] || cut_image) 9>"$cache/images/$name.lock"

    # Older engines cannot set STOPSIGNAL in an import, so the settings are a build.
    files=$(docker import "$image.tar")
    { echo "FROM $files"; cat "$image.settings"; } |
        DOCKER_BUILDKIT=0 docker build --quiet --tag "$registry/$name:debian" -
    docker push --quiet "$registry/$name:debian"
done
