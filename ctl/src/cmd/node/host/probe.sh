# Reports what decides whether this host can be a node, and changes nothing. POSIX shell, as the login user.
# $controllers: addresses to try. $from_apt: not empty if the package is to come from the host's sources.

candidate() { apt-cache "$@" policy roadstead-agent 2>/dev/null | sed -n 's/^ *Candidate: \([0-9].*\)/\1/p'; }

offer() {
    version=$(candidate)
    # The lists of a new host are often empty; fresh ones go to a scratch directory.
    if [ -z "$version" ] && scratch=$(mktemp -d); then
        chmod 755 "$scratch" && mkdir -p "$scratch/lists/partial"
        set -- -o "Dir::State::Lists=$scratch/lists" -o "Dir::Cache=$scratch"
        timeout 120 apt-get -qq -o Acquire::Retries=0 "$@" update >/dev/null 2>&1
        version=$(candidate "$@")
        rm -rf "$scratch"
    fi
    [ -z "$version" ] || say candidate "$version"
}

has_cgroups() {
    for controller in memory pids; do
        grep -qsw $controller /sys/fs/cgroup/cgroup.controllers /sys/fs/cgroup/unified/cgroup.controllers ||
            [ -e /sys/fs/cgroup/$controller/cgroup.procs ] || return
    done
}

main() {
    say time "$(date +%s)"
    say user "$(id -un)"
    if [ "$(id -u)" = 0 ]; then say root; elif sudo -n true 2>/dev/null; then sudo='sudo -n' && say root; fi
    say hostname "$(uname -n)"
    say kernel "$(uname -r)"
    say system "$(sed -n 's/^PRETTY_NAME=//p' /etc/os-release 2>/dev/null | tr -d '"')"
    say architecture "$(uname -m | sed 's/^x86_64$/amd64/; s/^aarch64$/arm64/')"
    if command -v apt-get >/dev/null; then say dpkg "$(dpkg --print-architecture 2>/dev/null)"; fi
    [ ! -d /run/systemd/system ] || say systemd
    for program in bash flock gzip tar; do command -v $program >/dev/null || say missing $program; done
    ! has_cgroups || say cgroups
    if grep -qw overlay /proc/filesystems || grep -qs /overlay.ko "/lib/modules/$(uname -r)/modules.dep"; then say overlayfs; fi

    read_options
    say data "$data"
    place=$data
    while [ ! -d "$place" ]; do place=$(dirname "$place"); done
    say filesystem "$(stat -f -c %T "$place")"
    say free "$(df -Pk "$place" | { read -r _ && read -r _ _ _ free _ && echo "$free"; })"
    if joined=$(identity); then
        say identity "$joined"
        ! is_connected || say connected
    fi
    $sudo ls "$data/volumes/all" 2>/dev/null | head -n 1000 | while read -r volume; do say volume "$volume"; done

    if format=$(installed_as); then say installed "$format"; elif [ -n "$from_apt" ]; then offer; fi
    ! systemctl -q is-active $unit 2>/dev/null || say active
    # A listener on the agent's default port, 7444.
    case $options in *--listen*) ;; *)
        ! grep -qsE '^ *[0-9]+: [0-9A-F]+:1D14 [0-9A-F:]+ 0A ' /proc/net/tcp /proc/net/tcp6 || say port ;;
    esac
    set -f
    for address in $controllers; do
        name=$(printf %s "${address%:*}" | tr -d '[]')
        if timeout 5 bash -c ': <"/dev/tcp/$0/$1"' "$name" "${address##*:}" 2>/dev/null; then say reaches "$address" && break; fi
    done
    say done
}
main </dev/null; exit
