# The base has psql and bash. The test adds busybox to the context.
FROM localhost/zoo/postgres:1
COPY busybox /usr/local/bin/
COPY worker /app/
COPY cgi-bin /app/cgi-bin
ENTRYPOINT []
STOPSIGNAL SIGTERM
