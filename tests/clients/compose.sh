#!/bin/sh
# Docker's compose, command by command, against the engine at DOCKER_HOST.
set -eu
cd "$(dirname "$0")"
export KEY=geheim
say() { echo "FAILED: $*" >&2; exit 1; }
page() { curl -s --max-time 5 "http://localhost:$1/"; }

trap 'docker-compose down --volumes --timeout 1 > /dev/null 2>&1' EXIT
docker-compose config --quiet
docker-compose up --detach --wait 2> /dev/null
port=$(docker-compose port web 80 | sed 's/.*://')
[ "$(page "$port")" = one ] || say "the page is not there"
[ "$(docker-compose exec -T store cat /data/key)" = geheim ] || say "no secret"
first=$(docker-compose ps --quiet web)
docker-compose up --detach 2> /dev/null
[ "$(docker-compose ps --quiet web)" = "$first" ] || say "made again without a change"
WORD=two docker-compose up --detach 2> /dev/null
[ "$(docker-compose ps --quiet web)" != "$first" ] || say "not made again after a change"
[ "$(page "$(docker-compose port web 80 | sed 's/.*://')")" = two ] || say "the change is not there"
WORD=two docker-compose up --detach --scale web=3 2> /dev/null
[ "$(docker-compose ps --quiet web | wc -l)" = 3 ] || say "not three"
[ "$(docker-compose exec -T web getent ahosts shop | sort -u | grep -c STREAM)" = 3 ] || say "an alias does not lead to all"
docker-compose run --rm --quiet-pull tool 2> /dev/null | grep -q depot || say "no link"
echo note > "${TMPDIR:-/tmp}/clients-note"
docker-compose cp "${TMPDIR:-/tmp}/clients-note" store:/scratch/ 2> /dev/null
[ "$(docker-compose exec -T store cat /scratch/clients-note)" = note ] || say "not copied"
docker-compose logs --no-color --tail 5 > /dev/null
docker-compose top web > /dev/null
docker-compose stats --no-stream > /dev/null
docker-compose images > /dev/null
for verb in pause unpause "restart --timeout 1" "kill" start "stop --timeout 1" "rm --force"; do
    # shellcheck disable=SC2086 # options of the verb
    docker-compose $verb store 2> /dev/null || say "$verb"
done
docker-compose down --volumes --timeout 1 2> /dev/null
[ -z "$(docker ps --all --quiet --filter label=com.docker.compose.project=clients)" ] || say "containers are left"
echo "ok compose"
