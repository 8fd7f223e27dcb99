# A placeholder for your application: BusyBox's web server, a page, and a script that takes orders.
FROM busybox
COPY order /www/cgi-bin/
COPY index.html /www/
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
