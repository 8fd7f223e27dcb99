#!/bin/sh
# Traefik finds containers by a socket that is for looking only, and leads requests to them.
set -eu
page="exec perl -MIO::Socket -e '\$s = IO::Socket::INET->new(Listen => 5, LocalPort => 8080, ReuseAddr => 1);
    while (\$c = \$s->accept) { <\$c>; print \$c qq(HTTP/1.0 200 OK\r\n\r\nrouted); close \$c }'"
docker run --detach --name routed --expose 8080 --label 'traefik.http.routers.a.rule=Host(`a.test`)' "$IMAGE" sh -c "$page" > /dev/null
traefik --providers.docker.endpoint="unix://$LOOK" --entrypoints.web.address=:18088 --log.level=ERROR > "$(dirname "$LOOK")/traefik.log" 2>&1 &
router=$!
trap 'kill $router; docker rm --force routed > /dev/null' EXIT
for _ in $(seq 600); do
    said=$(curl -s --max-time 2 -H 'Host: a.test' http://localhost:18088/ || true)
    [ "$said" != routed ] || break
    sleep 0.2
done
[ "$said" = routed ] || { echo "FAILED: no way through the router: $said" >&2; exit 1; }
! DOCKER_HOST="unix://$LOOK" docker rm --force routed 2> /dev/null || { echo "FAILED: the socket takes changes" >&2; exit 1; }
echo "ok router"
