#!/bin/sh
# Counts a visit in Redis and prints its number.
printf 'Content-Type: text/plain\r\n\r\n'
echo "visit $(printf 'INCR visits\r\nQUIT\r\n' | nc redis 6379 | head -n 1 | tr -cd 0-9)"
