services:
  traefik:
    image: localhost/zoo/traefik:${RELEASE}
    container_name: traefik
    restart: unless-stopped
    command:
      - --providers.docker.exposedbydefault=false
      - --entrypoints.web.address=:80
      - --global.checknewversion=false
    ports: ["80:80"]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
  # Its host name is Traefik's default, which is made of Compose's labels.
  site:
    image: localhost/zoo/nginx:${RELEASE}
    restart: unless-stopped
    labels:
      traefik.enable: "true"
  store:
    image: localhost/zoo/etcd:${RELEASE}
    restart: unless-stopped
    volumes: ["store:/etcd-data"]
    labels:
      traefik.enable: "true"
      traefik.http.routers.store.rule: Host(`store.test`)
      traefik.http.services.store.loadbalancer.server.port: "2379"
volumes:
  store:
