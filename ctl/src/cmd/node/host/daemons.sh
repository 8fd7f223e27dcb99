# shellcheck shell=bash disable=SC2154,SC2034
# Finds the daemons that this host runs for the cluster with the ID $cluster. Bash, as root.

# The root certificate names the cluster.
is_controller_data() { sed '/^-/d' "$1/ca/root.pem" 2>/dev/null | base64 -d 2>/dev/null | grep -qaF "spiffe://$cluster"; }

# Sets $units to their systemd units, and $controllers to the data directories of the controllers among them.
find_daemons() {
    read_options
    units=() controllers=()
    local standalone=roadstead-controller.service
    if is_controller_data /var/lib/roadstead/controller && { systemctl -q is-active $standalone || systemctl -q is-enabled $standalone; }; then
        units+=("$standalone") controllers+=(/var/lib/roadstead/controller)
    fi
    ! identity | grep -qF "\"$cluster\"" || units+=("$unit")
    ! is_controller_data "$data/swarm/controller" || controllers+=("$data/swarm/controller")
}

# Whether a process runs, from a file that no upgrade has replaced since.
is_current() { local program && program=$(readlink "/proc/$1/exe") && [[ $program != *' (deleted)' ]]; }
main_pid() { systemctl show --value --property MainPID "$1"; }
unit_is_current() { is_current "$(main_pid "$1")"; }
controller_is_current() { is_current "$(cat "$1/lock" 2>/dev/null)"; }
