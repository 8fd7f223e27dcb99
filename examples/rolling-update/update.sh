#!/bin/sh
# Rolls out a version: update.sh VERSION. With a real application, pass --image instead of --env-add.
set -eu

ctl service update --env-add "VERSION=$1" site
