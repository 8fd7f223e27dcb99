# Removes the agent, which stops the host's containers. Bash, as root.
# $removal: "purge" deletes the agent's data, "remove" keeps it.

main() {
    trap '' HUP PIPE
    read_options
    local packages=(roadstead-agent) said
    if [ -n "$(apt-mark showauto roadstead-ctl)" ] && ! is_installed roadstead-controller; then packages+=(roadstead-ctl); fi
    said=$(apt_get "$removal" "${packages[@]}" 2>&1) || { tail -n 15 <<<"$said" >&2; exit 1; }
    rm -rf "$data/identity"
    [ ! -d "$data" ] || say kept "$data"
    say done
}
main </dev/null; exit
