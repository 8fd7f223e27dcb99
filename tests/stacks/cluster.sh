# shellcheck shell=bash
# A cluster in the sandbox, for the scripts beside this one, which set $root. Host N is a network namespace with the address 198.51.100.N
# and a /run of its own. The script itself runs on a further host without an agent.
set -eu -o pipefail
cache=${HOME:-/root}/.cache/roadstead
export PATH=${ROADSTEAD_PROGRAMS:-${root:?}/target/debug}:$cache/compose/bin:$PATH
export ROADSTEAD_CONFIG=/tmp/config.json DOCKER_CONFIG=/tmp/docker-config
daemons=()

fail() { echo "FAILED: $*" >&2; exit 1; }

eventually() {
    local deadline=$((SECONDS + 120))
    until "$@" >/tmp/last.log 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "$*: $(tail -n 5 /tmp/last.log)"
        sleep 0.5
    done
}

# start NUMBER COMMAND...: a daemon on a new host.
start() {
    local host=host$1
    ip netns add "$host"
    ip link add "$host" up master lan type veth peer name eth0 netns "$host"
    printf '%s\n' "address add 198.51.100.$1/24 dev eth0" 'link set lo up' 'link set eth0 up' 'route add default via 198.51.100.254' | ip -n "$host" -batch -
    nsenter --net="/run/netns/$host" unshare --mount --propagation slave \
        sh -c 'mount -t tmpfs run /run && ln -s "$0" /run/docker.sock && exec "$@"' "/tmp/run$1/docker.sock" "${@:2}" >"/tmp/$host.log" 2>&1 &
    daemons=("$!" "${daemons[@]}")
}

stop_all() { for daemon in "${daemons[@]}"; do kill "$daemon" && wait "$daemon" || true; done; }

is_ready() { ctl node ls | grep "$1 .*ready"; }

# cluster COUNT: a controller, and the nodes n1 and so on.
cluster() {
    trap stop_all EXIT
    printf '%s\n' 'link set lo up' 'link add lan up type bridge' 'address add 198.51.100.254/24 dev lan' | ip -batch -
    start 100 controller init --data-dir /tmp/controller --listen 198.51.100.100:7443
    eventually ctl context create test --bundle /tmp/controller/admin --controller 198.51.100.100:7443
    eventually ctl node ls
    for number in $(seq "$1"); do
        ROADSTEAD_JOIN_TOKEN=$(ctl cluster token 2>/dev/null) start "$number" agent --name "n$number" --data-dir "/tmp/data$number" \
            --run-dir "/tmp/run$number" --listen "198.51.100.$number:7444" --join 198.51.100.100:7443 --stop-containers-on-exit
        eventually is_ready "n$number"
    done
}
