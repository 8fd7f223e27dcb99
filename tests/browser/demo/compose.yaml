# A shop that is only for show: the built-in web server, and shell loops that write logs.
name: shop

x-server: &server
  image: roadstead/hello
  environment:
    RELEASE: ${RELEASE:-1}

services:
  web:
    <<: *server
    x-route: shop.example.com=80
    deploy:
      replicas: 3
      update_config: { order: start-first, monitor: 1s }
      resources:
        reservations: { cpus: "0.25", memory: 512M }

  api:
    <<: *server
    x-route: api.example.com=80
    ports: ["8080:80"]
    deploy:
      replicas: 2
      update_config: { order: start-first, monitor: 1s }

  worker:
    image: localhost/shop/worker:2.4
    init: true
    volumes: ["orders:/orders"]
    command:
      - sh
      - -c
      - |
        while sleep 1; do
          order=$$((order + 1))
          echo '{"level":"info","msg":"order shipped","order":'$$order',"items":'$$((order % 4 + 1))'}' | tee -a /orders/log
          [ $$((order % 7)) != 0 ] || echo '{"level":"warn","msg":"payment timed out, retrying","order":'$$order'}' >&2
        done

volumes:
  orders:
