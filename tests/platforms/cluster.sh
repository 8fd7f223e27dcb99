# shellcheck shell=bash
# For the scripts beside this one: a controller, the node `amd` and a registry at 192.0.2.1, in network, mount and process
# namespaces that end with the script. `ctl` is the administrator, on a machine without an engine.
set -eu -o pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
if [ $$ != 1 ]; then
    scratch=$(mktemp -d /var/tmp/platforms-XXXXXX)
    trap 'rm -rf "$scratch"' EXIT
    SCRATCH=$scratch unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@"
    exit
fi
scratch=$SCRATCH
programs=$root/target/debug
export ROADSTEAD_CONFIG=$scratch/admin.json
ctl() { "$programs/ctl" "$@"; }

# same ACTUAL EXPECTED WHAT
same() {
    [ "$1" = "$2" ] || { printf 'FAILED: %s\n  expected: %s\n  actual:   %s\n' "$3" "$2" "$1" >&2; exit 1; }
    echo "ok: $3"
}

# eventually SECONDS COMMAND...
eventually() {
    local end=$((SECONDS + $1))
    shift
    until "$@" >"$scratch/last" 2>&1; do
        [ $SECONDS -lt $end ] || { echo "FAILED: $*"; cat "$scratch/last"; exit 1; } >&2
        sleep 1
    done
}

# The agent removes its containers and cgroups.
finish() {
    [ $? = 0 ] || tail -n 20 "$scratch"/*.log >&2
    kill "$agent" && wait "$agent"
}

cd "$scratch" || exit
ip link set lo up
ip tuntap add lan mode tap
ip address add 192.0.2.1/24 dev lan
ip link set lan up
printf 'version: 0.1\nstorage: {filesystem: {rootdirectory: registry}}\nhttp: {addr: ":5000"}\n' >registry.yaml
"${HOME:-/root}/.cache/roadstead/sandbox/root/usr/bin/docker-registry" serve registry.yaml >registry.txt 2>&1 &
"$programs/controller" --data-dir controller --listen 192.0.2.1:7443 2>controller.log &
eventually 60 ctl context create test --bundle controller/admin --controller 192.0.2.1:7443 --agent /none
eventually 60 ctl cluster info
"$programs/agent" --data-dir "$scratch/amd" --run-dir "$scratch/run" --name amd --join 192.0.2.1:7443 --token "$(ctl cluster token 2>/dev/null)" \
    --insecure-registry 192.0.2.1:5000 --stop-containers-on-exit 2>agent.log &
agent=$!
trap finish EXIT
eventually 60 ctl info --node amd
