FROM localhost/zoo/nginx:1
COPY traefik /usr/local/bin/
HEALTHCHECK NONE
STOPSIGNAL SIGTERM
ENTRYPOINT ["traefik"]
