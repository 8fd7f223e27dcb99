#!/bin/sh
# Runs redis-cli in a standalone container on the cache's network: REDIS_PASSWORD=... cli.sh COMMAND...
set -eu

export REDISCLI_AUTH="$REDIS_PASSWORD"
ctl run --rm --network cache --env REDISCLI_AUTH redis:7 redis-cli -h cache "$@"
