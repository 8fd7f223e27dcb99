# A placeholder for your application: BusyBox's web server and a script that calls psql.
FROM postgres:15
COPY --from=busybox:musl /bin/busybox /usr/local/bin/
COPY index.cgi /www/cgi-bin/
USER postgres
ENTRYPOINT ["busybox", "httpd", "-f", "-p", "8000", "-h", "/www"]
