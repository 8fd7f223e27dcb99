#!/bin/sh
# Starts three replicas with a health check and an update policy.
set -eu

ctl service create --name site --replicas 3 --publish 8082:80 --env VERSION=1 --init \
    --health-cmd 'wget -qO- http://127.0.0.1/ | grep "version [0-9]"' --health-interval 1s --health-retries 2 \
    --update-order start-first --update-parallelism 1 --update-monitor 2s --update-failure-action rollback \
    busybox sh -c 'echo "version $VERSION" >/tmp/index.html && exec httpd -f -h /tmp'
