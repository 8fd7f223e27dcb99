# shellcheck shell=bash disable=SC2154
# Reports what this host runs of a cluster, and how that was installed. Changes nothing. Bash, as root, after daemons.sh.

report_packages() {
    local found
    found=$(dpkg-query -W -f '${Package} ${Version} ${db:Status-Status}\n' roadstead-{agent,controller,ctl} 2>/dev/null | grep -vE ' (not-installed|config-files)$')
    if [ -n "$found" ]; then
        say format deb
        ! grep -qv ' installed$' <<<"$found" || say unfinished
    elif [ -e "/usr/local/$setup" ]; then
        say format archive
        found="roadstead $(/usr/local/bin/agent -V | cut -d ' ' -f 2)"
    elif found=$(rpm --query --queryformat '%{NAME} %{VERSION}-%{RELEASE}\n' roadstead-{agent,controller,ctl} 2>/dev/null | grep ^roadstead); then
        say format rpm
    fi
    [ -z "$found" ] || while read -r name version _; do say package "$name" "$version"; done <<<"$found"
}

main() {
    find_daemons
    say architecture "$(uname -m | sed 's/^x86_64$/amd64/; s/^aarch64$/arm64/')"
    [ ! -d /run/systemd/system ] || say systemd
    if joined=$(identity); then say identity "$joined"; fi
    for directory in "${controllers[@]}"; do
        number=$(sed -n 's/.*"number": *\([0-9]*\).*/\1/p' "$directory/controller.json" 2>/dev/null)
        # The first controller of a cluster has no such file.
        say controller "${number:-1}"
        controller_is_current "$directory" || say unfinished
    done
    for one in "${units[@]}"; do unit_is_current "$one" || say unfinished; done
    report_packages
    say 'done'
}
main </dev/null; exit
