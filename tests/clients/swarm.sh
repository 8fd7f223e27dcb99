#!/bin/sh
# Traefik's Swarm provider finds the tasks of a service, and follows as they are replaced. Has a cluster and a network of its own.
[ -n "${OWN_NETWORK:-}" ] || OWN_NETWORK=1 exec unshare --net "$0"
ctl=$(git -C "$(dirname "$0")" rev-parse --show-toplevel)/target/debug/ctl
. "$(dirname "$0")/common.sh"
ip link set lo up
export DOCKER_HOST="unix://$work/dev/run/docker.sock" HOME="$work"
"$ctl" dev --data-dir "$work/dev" > dev.log 2>&1 &
cluster=$!
trap 'kill $cluster; wait $cluster' EXIT
eventually docker service ls
quietly docker network create --driver overlay --attachable edge
quietly docker service create --name web --replicas 2 --network edge --no-resolve-image --update-monitor 1s \
    --label 'traefik.http.routers.web.rule=Host(`a.test`)' --label traefik.http.services.web.loadbalancer.server.port=80 roadstead/hello
quietly docker import "$IMAGE_ARCHIVE" "$IMAGE"
quietly docker service create --name edge --network edge --publish 8080:80 --no-resolve-image --update-monitor 1s \
    --mount "type=bind,src=$(command -v traefik),dst=/traefik,ro" --mount "type=bind,src=${DOCKER_HOST#unix://},dst=/var/run/docker.sock" \
    "$IMAGE" /traefik --providers.swarm --providers.swarm.refreshSeconds=1 --entrypoints.web.address=:80
reaches() {
    tasks=$(for _ in 1 2 3 4 5 6; do curl -s --noproxy '*' --max-time 2 -H 'Host: a.test' http://127.0.0.1:8080/; done | sed -n 's/^task //p' | sort -u)
    [ "$tasks" = "$(docker service ps --quiet --no-trunc --filter desired-state=running web | sort)" ]
}
eventually reaches
quietly docker service update --replicas 3 --env-add VERSION=2 web
eventually reaches
echo "ok swarm"
