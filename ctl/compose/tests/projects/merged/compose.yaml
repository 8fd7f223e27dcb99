services:
  web:
    image: example/web:1
    command: [one, two]
    environment: [KEPT=1, CHANGED=1,  EMPTIED=1]
    labels: {a: "1"}
    ports: ["80:80", "443:443"]
    expose: [1]
    dns: 10.0.0.1
    cap_add: [NET_ADMIN]
    volumes: ["./a:/data", "./b:/other"]
    healthcheck: {test: [CMD, one], retries: 2}
    logging: {driver: json-file, options: {max-size: 1m}}
    ulimits: {nofile: {soft: 1, hard: 2}}
    depends_on: [db]
    networks: [front]
  db:
    build: ./db
    ports: ["5432:5432"]
    user: db
    environment: {KEPT: 1, REMOVED: 1}
    logging: {driver: json-file, options: {max-size: 1m}}
  gone:
    image: example/gone
networks:
  front:
  back:
