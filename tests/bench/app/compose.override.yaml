# For `ctl deploy` and `docker compose`. Swarm refuses conditions.
services:
  web:
    ports: ["8088:8000"]
    depends_on:
      db:
        condition: service_healthy
      cache:
        condition: service_healthy
