#!/bin/sh
# Removes everything that up.sh created.
set -eu

ctl service rm report
ctl config rm report-script
