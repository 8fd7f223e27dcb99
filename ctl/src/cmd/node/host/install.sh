# Installs, starts and joins the agent. Bash, as root. Unless the last line of its input is "commit", it puts the host
# back as it was: a failure, an interrupted ctl and a lost connection all end the input.
# $sizes: of the packages that follow on standard input; without any they come from apt's sources.
# $format: "archive" if what follows is one archive instead.
# $controller, $name: where to join and as what; no controller for a node that knows its own. $timeout: in seconds.
# After the packages comes a line with the token, once "installed" has been reported. It is empty for a node.

work=/run/roadstead-node-add
dropin=/run/systemd/system/$unit.d/node-add.conf
added=() packages='' unpacked='' touched='' committed=''

node_id() { identity | sed -n 's/.*"node_id":"\([^"]*\)".*/\1/p'; }

remember() {
    read_options
    was_active=$(systemctl is-active $unit) was_enabled=$(systemctl is-enabled $unit 2>/dev/null)
    # Purging would delete data or settings that were here before.
    if [ -e "$data" ] || [ -e /etc/roadstead/agent.conf ]; then removal=remove; else removal=purge; fi
    [ ! -d "$data/identity" ] || cp -a "$data/identity" "$work/identity" || exit
}

install_archive() {
    receive "$sizes" "$packages/archive"
    ! installed_as >/dev/null || return 0
    quietly tar -xzf "$packages/archive" -C "$packages" || fail "the archive cannot be unpacked"
    unpacked=yes
    quietly sh "$packages/roadstead/$setup" install </dev/null || fail "the archive could not be installed"
    sed -n 's/^warning: /@warning /p' "$work/log"
}

install_packages() {
    local wanted=() count=0 size
    for size in $sizes; do
        local file=$packages/$((++count)).deb
        receive "$size" "$file"
        local package
        package=$(dpkg-deb --field "$file" Package) || exit
        is_installed "$package" || wanted+=("$file")
    done
    ! installed_as >/dev/null || return 0
    added=(roadstead-agent)
    is_installed roadstead-ctl || added+=(roadstead-ctl)
    # One unreachable source need not matter; the installation says if it does.
    apt_get -o Acquire::Retries=0 update >/dev/null 2>&1
    [ -n "$sizes" ] || wanted=(roadstead-agent)
    quietly apt_get install --no-remove --install-recommends "${wanted[@]}" || fail "apt could not install the agent"
    # So that uninstalling knows that it came with the agent.
    [ ${#added[@]} = 1 ] || apt-mark auto roadstead-ctl >/dev/null 2>&1 || true
}

# The token and the options for joining are needed once, so they stay in memory and out of agent.conf.
prepare_join() {
    local kept
    kept=$(printf '%s\n' "$options" | sed -E 's/--(join|name|token)(=| +)[^ ]+//g; s/["\\]/\\&/g')
    printf 'AGENT_OPTIONS="%s --join %s --name %s"\n%s\n' "$kept" "$controller" "$name" "${1:+ROADSTEAD_JOIN_TOKEN=$1}" >"$work/environment" &&
        mkdir -p "${dropin%/*}" && printf '[Service]\nEnvironmentFile=%s\n' "$work/environment" >"$dropin" &&
        systemctl daemon-reload
}

agent_failed() {
    # systemd remarks on each keeper, which is meant to outlive the agent.
    journalctl --quiet --no-pager --output cat --unit $unit --since "@$begun" |
        grep -v -e 'left-over process' -e 'remains running after unit stopped' -e 'unclean termination' | tail -n 10 >&2
    fail "$*"
}

start_agent() {
    local before token
    before=$(node_id) begun=$(date +%s)
    read -r token || exit
    touched=yes
    [ -z "$controller" ] || prepare_join "$token" || exit
    quietly systemctl enable $unit || exit
    timeout "$timeout" systemctl restart $unit >/dev/null 2>&1 || agent_failed "the agent did not start"
    SECONDS=0
    while [ -n "$controller" ] && [ "$(node_id)" = "$before" ]; do
        # A cluster that went on without this node takes it back as it is.
        [ -z "$before" ] || ! is_connected || break
        systemctl -q is-active $unit && [ $SECONDS -lt "$timeout" ] || agent_failed "the agent did not join the cluster"
        # The input has ended: nobody waits any more.
        ! read -r -t 0 || exit 1
        sleep 0.2
    done
}

undo() {
    if [ -n "$touched" ]; then
        systemctl stop $unit
        [ "$was_active" = active ] || systemctl stop roadstead-containers.service
        if [ -n "$controller" ]; then
            rm -rf "$data/identity"
            [ ! -d "$work/identity" ] || cp -a "$work/identity" "$data/identity"
        fi
        [ "$was_enabled" = enabled ] || systemctl disable $unit
        systemctl reset-failed $unit
        [ "$was_active" != active ] || systemctl start $unit || return
    fi
    if [ -n "$unpacked" ] && [ -e /usr/local/$setup ]; then sh /usr/local/$setup $removal || return; fi
    # apt refuses names that it does not know; dpkg ignores them.
    [ ${#added[@]} = 0 ] || dpkg "--$removal" "${added[@]}"
}

finish() {
    if [ -e "$dropin" ]; then
        rm -f "$dropin"
        rmdir "${dropin%/*}" 2>/dev/null
        systemctl daemon-reload
    fi
    if [ -z "$committed" ] && ! undo >"$work/log" 2>&1 </dev/null; then
        tail -n 5 "$work/log" >&2
        echo "the host could not be put back as it was; check the package roadstead-agent and its service there" >&2
    fi
    rm -rf "$work" "$packages"
    [ -z "$committed" ] || say done
}

main() {
    trap '' HUP PIPE
    lock_host
    rm -rf "$work" && mkdir -m 700 "$work" || exit
    trap finish EXIT
    remember
    packages=$(mktemp -d /var/tmp/roadstead-packages.XXXXXX) && chmod 755 "$packages" || exit
    if [ "$format" = archive ]; then install_archive; else install_packages; fi
    say installed
    start_agent
    say identity "$(identity)"
    read -r word && [ "$word" = commit ] && committed=yes
}
main; exit
