#!/bin/sh
# Removes everything that up.sh created.
set -eu

ctl container rm --force homepage
ctl image rm localhost/homepage
