#!/bin/sh
# Installs the command line of JACO on Linux or macOS.
#
#   curl -fsSL <release>/install.sh | sh
#   curl -fsSL <mirror>/install.sh | sh -s <mirror>
#
# It goes to $JACO_PREFIX/bin: /usr/local if that is writable, or else ~/.local.
set -eu

# Filled in by sign.sh.
version='@VERSION@'
default_url='@URL@'
key='@KEY@'
sums_hash='@SUMS@'

has() { command -v "$1" >/dev/null 2>&1; }
fail() { echo "install.sh: $*" >&2; exit 1; }

download() {
    if has curl; then
        curl -fsSL --connect-timeout 30 -o "$1" "$url/$1"
    elif has wget; then
        wget -q -T 30 -O "$1" "$url/$1"
    else
        fail "install curl or wget first"
    fi || fail "cannot download $1"
}

sha256() { if has sha256sum; then sha256sum "$1"; else shasum -a 256 "$1"; fi | cut -c1-64; }

# A key or signature of minisign is 10 bytes of header, then Ed25519 over the file's BLAKE2b hash.
verify_with_openssl() {
    # The DER header of an Ed25519 public key (RFC 8410).
    echo MCowBQYDK2VwAyEA | openssl base64 -d >key.der
    echo "$key" | openssl base64 -d | tail -c 32 >>key.der
    sed -n 2p SHA256SUMS.minisig | openssl base64 -d -A | tail -c 64 >signature
    openssl dgst -blake2b512 -binary SHA256SUMS >digest
    openssl pkeyutl -verify -rawin -pubin -keyform DER -inkey key.der -sigfile signature -in digest
}

verify_sums() {
    if has minisign; then
        minisign -V -P "$key" -m SHA256SUMS
    elif openssl pkeyutl -help 2>&1 | grep -q -e -rawin; then
        verify_with_openssl
    else
        # macOS has neither. This hash of the signed file is as authentic as the key above it.
        [ "$(sha256 SHA256SUMS)" = "$sums_hash" ]
    fi >/dev/null 2>&1
}

main() {
    case $version in @*) fail "this is a template; run the install.sh of a release" ;; esac
    url=${1:-${JACO_RELEASE_URL:-$default_url}}
    url=${url%/}
    [ -n "$url" ] || fail "pass the URL of the release's directory: ... | sh -s <url>"
    case $(uname -s) in
        Linux) system=linux ;;
        Darwin) system=darwin ;;
        *) fail "this script is for Linux and macOS; for Windows, download jaco-v$version-cli-windows-amd64.exe" ;;
    esac
    case $(uname -m) in
        x86_64 | amd64) file=jaco-v$version-cli-$system-amd64 ;;
        aarch64 | arm64) file=jaco-v$version-cli-$system-arm64 ;;
        *) fail "JACO runs on amd64 and arm64, not on $(uname -m)" ;;
    esac
    if [ -w /usr/local/bin ] && [ -w /usr/local/share ]; then
        prefix=${JACO_PREFIX:-/usr/local}
    else
        prefix=${JACO_PREFIX:-$HOME/.local}
    fi
    case $prefix in /*) ;; *) prefix=$PWD/$prefix ;; esac

    work=$(mktemp -d)
    staged=$prefix/bin/jaco.$$
    trap 'rm -rf "$work" "$staged"' EXIT
    cd "$work"
    download SHA256SUMS
    download SHA256SUMS.minisig
    verify_sums || fail "the signature of SHA256SUMS is wrong; nothing was installed"
    expected=$(awk -v file="$file" '$2 == file { print $1 }' SHA256SUMS)
    [ -n "$expected" ] || fail "this release has no $file"
    download "$file"
    [ "$(sha256 "$file")" = "$expected" ] || fail "checksum mismatch for $file; nothing was installed"

    mkdir -p "$prefix/bin" "$prefix/share/jaco" || fail "set JACO_PREFIX to a directory that you can write"
    install -m 755 "$file" "$staged"
    "$staged" --version >/dev/null || fail "$file does not run here; on Linux it needs glibc 2.34"
    # `jaco cluster up` fetches the packages for hosts from the same place.
    echo "$url" >"$prefix/share/jaco/release.url"
    echo "$key" >"$prefix/share/jaco/release.pub"
    mv "$staged" "$prefix/bin/jaco"
    echo "Installed jaco $version in $prefix/bin. Next: jaco cluster up root@<host>..."
    [ "$(command -v jaco)" = "$prefix/bin/jaco" ] || echo "First run: export PATH=\"$prefix/bin:\$PATH\""
}

# On the last line, so that an incomplete download of this script does nothing.
main "$@"
