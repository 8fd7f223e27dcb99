# The zoo's PostgreSQL, with POSTGRES_PASSWORD_FILE as the official image has it.
FROM localhost/zoo/postgres:1
RUN sed -i '/^set -eo pipefail/a [ -z "$POSTGRES_PASSWORD_FILE" ] || export POSTGRES_PASSWORD=$(<"$POSTGRES_PASSWORD_FILE")' \
    /usr/local/bin/docker-entrypoint.sh
