FROM localhost/zoo/git:1
USER root
RUN useradd --uid 1500 --home-dir /data gitea && install --directory --owner gitea /data
COPY gitea /usr/local/bin/
USER gitea
ENV HOME=/data GITEA_WORK_DIR=/data
HEALTHCHECK NONE
EXPOSE 3000
ENTRYPOINT []
# Gitea adds its secrets to its settings.
CMD ["sh", "-c", "[ -e /data/app.ini ] || cp /etc/app.ini /data; exec gitea web --config /data/app.ini"]
