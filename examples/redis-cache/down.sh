#!/bin/sh
# Removes everything that up.sh created.
set -eu

ctl service rm cache
ctl config rm cache-conf
ctl secret rm cache-password
ctl network rm cache
