services:
  web:
    image: example/web:2
    command: three
    environment: {CHANGED: 2,  EMPTIED: , ADDED: 2}
    labels: [b=2]
    ports: ["443:443", "8080:80"]
    expose: !override [2]
    dns: [10.0.0.2]
    cap_add: [SYS_TIME, NET_ADMIN]
    volumes: ["./c:/data:ro"]
    healthcheck: {test: [CMD, two]}
    logging: {driver: local}
    ulimits: {nofile: 3}
    depends_on: {db: {condition: service_healthy}}
    networks: {back: {aliases: [w]}}
  db:
    build: {target: dev}
    ports: !reset []
    environment: {REMOVED: !reset null}
    logging: {options: {max-file: "2"}}
  gone: !reset null
---
services:
  db:
    user: other
