#!/bin/sh
# Starts a web server with a volume, and a nightly job that archives the volume: up.sh DIRECTORY
set -eu
backups=${1:?usage: up.sh DIRECTORY (an absolute path that exists on the node)}

# A volume stays on its node, so both services have to run there.
node=${NODE:-$(ctl node ls --format '{{.Hostname}}' | head -n 1)}
ctl service create --name files --constraint "node.hostname==$node" --publish 8084:80 --init \
    --mount type=volume,source=files,target=/data \
    busybox httpd -f -h /data

# The archive gets its final name only when it is complete.
ctl service create --name files-backup --constraint "node.hostname==$node" --mode replicated-job --schedule '0 3 * * *' \
    --mount type=volume,source=files,target=/data,readonly --mount "type=bind,source=$backups,target=/backups" \
    busybox sh -c 'tar -czf /backups/partial -C /data . && mv /backups/partial "/backups/files-$(date +%F-%H%M%S).tar.gz"'
