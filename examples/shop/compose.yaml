name: shop

services:
  web:
    build: web
    init: true
    ports: ["8088:8000"]
    x-route: ${SHOP_HOST:-shop.localhost}=8000
    networks: [front, back]
    secrets: [api_key]
    configs:
      - source: banner
        target: /www/banner.txt
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1:8000/
      interval: 2s
      start_period: 10s
      start_interval: 200ms
    depends_on:
      queue:
        condition: service_healthy
    deploy:
      replicas: 3
      update_config: { order: start-first, monitor: 2s }
      rollback_config: { order: start-first, monitor: 1s }

  worker:
    build: worker
    init: true
    networks: [back]
    secrets: [db_password]
    environment: &database
      PGHOST: db
      PGUSER: postgres
    depends_on:
      queue:
        condition: service_healthy
      migrate:
        condition: service_completed_successfully

  migrate:
    image: postgres:15
    entrypoint: [sh, -c, 'PGPASSWORD=$$(cat /run/secrets/db_password) psql -v ON_ERROR_STOP=1 -f /schema.sql']
    networks: [back]
    secrets: [db_password]
    configs:
      - source: schema
        target: /schema.sql
    environment: *database
    depends_on:
      db:
        condition: service_healthy

  db:
    image: postgres:15
    networks: [back]
    secrets: [db_password]
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: pg_isready -h 127.0.0.1
      start_period: 2m
      start_interval: 1s
    stop_grace_period: 1m

  queue:
    image: redis:7
    command: redis-server --protected-mode no --save ""
    networks: [back]
    healthcheck:
      test: redis-cli ping | grep PONG
      start_period: 30s
      start_interval: 500ms

networks:
  front:
  back:
    internal: true

volumes:
  data:

secrets:
  db_password:
    environment: SHOP_DB_PASSWORD
  api_key:
    environment: SHOP_API_KEY

configs:
  schema:
    file: schema.sql
  banner:
    content: ${SHOP_BANNER:-Welcome}
