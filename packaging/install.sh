#!/bin/sh
# Installs or upgrades Roadstead from a release, on any Linux or on macOS: sh install.sh FOLDER|URL
#
# It takes the archive for this machine, checks it against SHA256SUMS, and installs it below /usr/local, or without root
# below ~/.local; PREFIX names another place. It starts nothing.
#
# Exit codes: 2 usage, 3 a file is missing, 4 wrong checksum, 5 unsupported machine, 6 installed in another way.
set -eu

fail() {
    printf 'install.sh: %s\n' "$2" >&2
    exit "$1"
}

has() { command -v "$1" >/dev/null; }

fetch() {
    case $release in
        http://* | https://*)
            if has curl; then
                curl --fail --silent --show-error --location --output "$work/$1" "$release/$1"
            else
                wget -q -O "$work/$1" "$release/$1"
            fi
            ;;
        *) cp "$release/$1" "$work" ;;
    esac || fail 3 "cannot get $release/$1; name the folder or URL that has a release's files"
}

checksum() { if has sha256sum; then sha256sum; else shasum -a 256; fi | cut -d ' ' -f 1; }

# A function, so that a download of this script that was cut short runs nothing.
main() {
    case $#,${1:-} in
        1,[!-]*) release=${1%/} ;;
        *) fail 2 "usage: sh install.sh FOLDER|URL" ;;
    esac
    platform=$(uname -s | tr '[:upper:]' '[:lower:]')_$(uname -m | sed 's/^x86_64$/amd64/; s/^aarch64$/arm64/')
    work=$(mktemp -d "${TMPDIR:-/var/tmp}/roadstead-install.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT TERM HUP

    fetch SHA256SUMS
    line=$(tr -d '\r' <"$work/SHA256SUMS" | grep -E "^[0-9a-f]{64} [ *]roadstead_[-+.0-9a-z]+_${platform}[.]tar[.]gz\$") ||
        fail 5 "$release has no archive for $platform"
    [ "$(echo "$line" | wc -l)" -eq 1 ] || fail 2 "$release has several versions; keep one"
    archive=${line##*[ *]}
    fetch "$archive"
    [ "$(checksum <"$work/$archive")" = "${line%% *}" ] ||
        fail 4 "$archive does not match SHA256SUMS, so nothing was installed; download it again"
    tar -xzf "$work/$archive" -C "$work"
    sh "$work/roadstead/share/roadstead/setup" install </dev/null
}

main "$@"
