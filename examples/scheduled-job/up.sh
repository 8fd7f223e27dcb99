#!/bin/sh
# Creates a job that runs report.sh on a cron schedule.
set -eu
cd "$(dirname "$0")"

ctl config create report-script report.sh
ctl service create --name report --mode replicated-job --replicas 3 --max-concurrent 2 \
    --schedule '30 6 * * 1-5' --time-zone Europe/Berlin --restart-max-attempts 3 \
    --config source=report-script,target=/report.sh \
    busybox sh /report.sh
