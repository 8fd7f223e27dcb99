#!/bin/sh
# Starts nginx in front of three replicas that only it can reach.
set -eu
cd "$(dirname "$0")"

ctl network create --driver overlay proxy-front
ctl network create --driver overlay --internal proxy-back
ctl service create --name api --replicas 3 --network proxy-back --hostname 'api-{{.Task.Slot}}' --init \
    busybox sh -c 'hostname >/tmp/index.html && exec httpd -f -h /tmp'

ctl config create proxy-site site.conf
ctl service create --name proxy --network proxy-front --network proxy-back --publish 8083:80 \
    --config source=proxy-site,target=/etc/nginx/conf.d/default.conf \
    nginx
