#!/bin/sh
# Extracts a backup into the volume, over what is there: restore.sh ARCHIVE
set -eu

ctl exec --interactive files.1 tar -xzf - -C /data <"$1"
