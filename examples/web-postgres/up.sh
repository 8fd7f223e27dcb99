#!/bin/sh
# Starts a web application and its PostgreSQL database.
set -eu
cd "$(dirname "$0")"

ctl network create --driver overlay shop-front
ctl network create --driver overlay --internal shop-back
head -c 24 /dev/urandom | base64 | ctl secret create shop-db-password
ctl config create shop-schema schema.sql

# A volume stays on its node, so the database has to stay there too.
node=${NODE:-$(ctl node ls --format '{{.Hostname}}' | head -n 1)}
ctl service create --name shop-db --network shop-back --constraint "node.hostname==$node" \
    --secret shop-db-password --env POSTGRES_PASSWORD_FILE=/run/secrets/shop-db-password \
    --config source=shop-schema,target=/docker-entrypoint-initdb.d/schema.sql \
    --mount type=volume,source=shop-data,target=/var/lib/postgresql/data \
    --health-cmd 'pg_isready -h 127.0.0.1' --health-start-period 2m --health-start-interval 1s \
    --stop-grace-period 1m \
    postgres:15

ctl build --tag localhost/shop-web app
ctl service create --name shop-web --replicas 2 --network shop-front --network shop-back --publish 8081:8000 \
    --secret shop-db-password --env PGHOST=shop-db --init \
    localhost/shop-web
