#!/bin/sh
# Records a visit and prints its number.
PGPASSWORD=$(cat /run/secrets/shop-db-password)
export PGPASSWORD
printf 'Content-Type: text/plain\r\n\r\n'
psql -U postgres -Atqc "insert into visits default values returning 'visit ' || id"
