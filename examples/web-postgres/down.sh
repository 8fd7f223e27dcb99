#!/bin/sh
# Removes everything that up.sh created, including the database's data.
set -eu

node=${NODE:-$(ctl node ls --format '{{.Hostname}}' | head -n 1)}
ctl service rm shop-web shop-db
ctl volume rm --node "$node" shop-data
ctl config rm shop-schema
ctl secret rm shop-db-password
ctl network rm shop-front shop-back
ctl image rm localhost/shop-web
