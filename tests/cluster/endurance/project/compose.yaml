# A document store in the shape of Paperless-ngx, written for one host: it says nothing about placement.
name: docs

x-app: &app
  build: app
  init: true
  restart: unless-stopped
  environment:
    PGHOST: db
    PGUSER: postgres
    PGPASSWORD: ${DB_PASSWORD}
    PGCONNECT_TIMEOUT: 3
    RELEASE: ${RELEASE}
  volumes:
    - uploads:/uploads
    - ./app.conf:/etc/app.conf:ro
  depends_on:
    db: {condition: service_healthy}
    queue: {condition: service_started}

services:
  web:
    <<: *app
    command: busybox httpd -f -p 8000 -h /app
    ports: ["8000:8000"]

  worker:
    <<: *app
    command: bash /app/worker

  cron:
    <<: *app
    command: sh -c 'while sleep 1; do find /uploads -name "*.part" -mmin +10 -delete; done'

  db:
    image: localhost/zoo/postgres:${DB_TAG}
    restart: unless-stopped
    entrypoint: [bash, /start-postgres]
    environment:
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes:
      - database:/var/lib/postgresql/data
      - ./initdb:/docker-entrypoint-initdb.d:ro
      - ./start-postgres:/start-postgres:ro
    healthcheck:
      test: pg_isready -h 127.0.0.1
      start_period: 5m
      start_interval: 500ms

  queue:
    image: localhost/zoo/redis:1
    restart: unless-stopped
    command: redis-server --protected-mode no

volumes:
  database:
  uploads:
