#!/bin/sh
# Starts a web server with as few privileges as it can run with.
set -eu

ctl service create --name hardened --publish 8086:8000 --init \
    --user 65534:65534 --cap-drop ALL \
    --read-only --mount type=tmpfs,target=/tmp,tmpfs-size=8m \
    --memory 32m --cpus 0.5 --pids-limit 32 \
    busybox sh -c 'id -u >/tmp/index.html && exec httpd -f -p 8000 -h /tmp'
