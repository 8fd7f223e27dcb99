#!/bin/sh
# Starts Redis as a cache with a password: REDIS_PASSWORD=... up.sh
set -eu
cd "$(dirname "$0")"
: "${REDIS_PASSWORD:?set it to a password of your choice}"

ctl network create --driver overlay --attachable cache
printf %s "$REDIS_PASSWORD" | ctl secret create cache-password
ctl config create --template-driver golang cache-conf redis.conf
ctl service create --name cache --network cache --memory 128m --reserve-memory 128m \
    --secret cache-password --config source=cache-conf,target=/etc/cache.conf \
    --mount type=tmpfs,target=/data \
    redis:7 redis-server /etc/cache.conf
