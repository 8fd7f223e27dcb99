# shellcheck shell=bash disable=SC2154,SC2317,SC2329
# Installs newer packages, and waits until the daemons run from them. Bash, as root, after daemons.sh.
# $format: deb, rpm or archive. $sizes: of the packages that follow on standard input. $timeout: in seconds.
# Once the packages have arrived, it finishes even if the connection is lost.

install_deb() {
    # A new version may have new dependencies. One unreachable source need not matter; the installation says if it does.
    apt_get -o Acquire::Retries=0 update >/dev/null 2>&1
    local automatic
    automatic=$(apt-mark showauto roadstead-ctl)
    apt_get install --no-remove --reinstall "$@" || return
    [ -z "$automatic" ] || apt-mark auto roadstead-ctl
}

install_rpm() { if command -v dnf; then dnf install -y "$@"; else rpm --upgrade --replacepkgs "$@"; fi; }

install_archive() { tar -xzf "$1" -C "$work" && sh "$work/roadstead/$setup" install; }

daemon_failed() {
    journalctl --quiet --no-pager --output cat --unit "$1" --since "@$begun" --lines 10 >&2
    fail "$2"
}

wait_for_daemons() {
    # The packages have restarted them, unless they were down or the host's policy forbids it.
    for one in "${units[@]}"; do
        unit_is_current "$one" && systemctl -q is-active "$one" && continue
        systemctl reset-failed "$one"
        timeout "$timeout" systemctl restart "$one" >/dev/null 2>&1 || daemon_failed "$one" "$one did not start"
    done
    SECONDS=0
    for directory in "${controllers[@]}"; do
        until controller_is_current "$directory"; do
            [ $SECONDS -lt "$timeout" ] || daemon_failed "$unit" "the controller did not start"
            sleep 0.2
        done
    done
}

main() {
    trap '' HUP PIPE
    lock_host
    work=$(mktemp -d /var/tmp/roadstead-packages.XXXXXX) && chmod 755 "$work" || exit
    trap 'rm -rf "$work"' EXIT
    local files=() size
    for size in $sizes; do
        files+=("$work/${#files[@]}.$format")
        receive "$size" "${files[-1]}"
    done
    begun=$(date +%s)
    find_daemons
    quietly "install_$format" "${files[@]}" </dev/null || fail "the packages could not be installed"
    sed -n 's/^warning: /@warning /p' "$work/log"
    wait_for_daemons
    say version "$("$(readlink "/proc/$(main_pid "${units[0]}")/exe")" -V | cut -d ' ' -f 2)"
    say 'done'
}
main; exit
