# For tests/stacks: it needs a database beside it.
FROM debian
RUN install_packages apache2 libapache2-mod-php wordpress
COPY config.php /etc/wordpress/config-default.php
COPY site.conf /etc/apache2/sites-available/000-default.conf
EXPOSE 80
STOPSIGNAL SIGWINCH
CMD ["bash", "-c", ". /etc/apache2/envvars && mkdir -p $APACHE_RUN_DIR && exec apache2 -DFOREGROUND"]
