#!/bin/sh
# Removes everything that up.sh created.
set -eu

ctl service rm node-metrics
ctl config rm node-metrics
