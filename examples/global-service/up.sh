#!/bin/sh
# Starts one task on every node, each serving its node's load average.
set -eu
cd "$(dirname "$0")"

ctl config create node-metrics metrics.sh
ctl service create --name node-metrics --mode global --publish published=9101,target=80,mode=host \
    --mount type=bind,source=/proc/loadavg,target=/host/loadavg,readonly \
    --config source=node-metrics,target=/metrics.sh \
    --memory 32m --init \
    busybox sh /metrics.sh
