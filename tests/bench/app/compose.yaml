# What all sides have in common.
services:
  web:
    build: .
    deploy:
      placement:
        constraints: [node.labels.web == true]

  db:
    image: localhost/zoo/postgres:1
    environment:
      POSTGRES_PASSWORD: sesame
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready -h 127.0.0.1
      start_period: 1m
      start_interval: 1s

  cache:
    image: localhost/zoo/redis:1
    command: redis-server --protected-mode no
    healthcheck:
      test: redis-cli ping
      start_period: 1m
      start_interval: 1s

volumes:
  data:
