#!/bin/sh
# Builds the Dockerfile and runs the image as a standalone container.
set -eu
cd "$(dirname "$0")"

ctl build --build-arg TITLE='Built by Roadstead' --tag localhost/homepage .
ctl run --detach --name homepage --publish 8085:80 --restart unless-stopped localhost/homepage
