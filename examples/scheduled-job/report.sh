#!/bin/sh
# A placeholder for your worker. Exit code 0 completes the task; any other code retries it.
echo "part $ROADSTEAD_SLOT of 3 done at $(date)"
