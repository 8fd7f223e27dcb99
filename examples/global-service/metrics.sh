#!/bin/sh
# A placeholder for an exporter: serves the node's load average in Prometheus' text format.
set -eu

httpd -h /tmp
while true; do
    echo "node_load1{node=\"$ROADSTEAD_NODE\"} $(cut -d ' ' -f 1 /host/loadavg)" >/tmp/next
    mv /tmp/next /tmp/metrics
    sleep 5
done
