#!/bin/sh
# Removes everything that up.sh created.
set -eu

ctl service rm proxy api
ctl config rm proxy-site
ctl network rm proxy-front proxy-back
