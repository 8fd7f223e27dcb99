# Removes the agent, which stops the host's containers. Bash, as root.
# $removal: "purge" deletes the agent's data, "remove" keeps it.

remove_deb() {
    local packages=(roadstead-agent)
    if [ -n "$(apt-mark showauto roadstead-ctl)" ] && ! is_installed roadstead-controller; then packages+=(roadstead-ctl); fi
    apt_get "$removal" "${packages[@]}"
}

remove_archive() { sh /usr/local/$setup "$removal"; }

remove_rpm() {
    rpm --erase roadstead-agent || return
    [ "$removal" != purge ] || rm -rf /var/lib/roadstead/agent /run/roadstead /etc/roadstead/agent.conf.rpmsave
}

main() {
    trap '' HUP PIPE
    read_options
    local said
    said=$("remove_$(installed_as || echo deb)" 2>&1) || { tail -n 15 <<<"$said" >&2; exit 1; }
    rm -rf "$data/identity"
    [ ! -d "$data" ] || say kept "$data"
    say done
}
main </dev/null; exit
