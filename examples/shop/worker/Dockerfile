FROM postgres:15
COPY work /usr/local/bin/
USER postgres
ENTRYPOINT ["work"]
STOPSIGNAL SIGTERM
