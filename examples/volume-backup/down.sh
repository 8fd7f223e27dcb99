#!/bin/sh
# Removes everything that up.sh created, including the volume. The backups stay.
set -eu

node=${NODE:-$(ctl node ls --format '{{.Hostname}}' | head -n 1)}
ctl service rm files-backup files
ctl volume rm --node "$node" files
