# A project with what people use of compose: conditions, health, configs and secrets by value, aliases, ranges of ports, profiles.
name: clients
services:
  web:
    image: ${IMAGE}
    command: ["perl", "-MIO::Socket", "/server.pl"]
    ports: ["18090-18099:80"]
    configs: [{ source: server, target: /server.pl }]
    environment: { WORD: "${WORD:-one}" }
    depends_on: { store: { condition: service_healthy }, once: { condition: service_completed_successfully } }
    networks: { front: { aliases: [shop] }, back: {} }
  store:
    image: ${IMAGE}
    hostname: my_store
    command: ["sh", "-c", "cat /run/secrets/key > /data/key; exec sleep 1000"]
    healthcheck: { test: ["CMD", "test", "-s", "/data/key"], interval: 300ms, retries: 50 }
    secrets: [key]
    volumes: ["data:/data"]
    tmpfs: [/scratch]
    ulimits: { nofile: { soft: 1024, hard: 2048 } }
    networks: [back]
  once:
    image: ${IMAGE}
    command: ["true"]
    network_mode: none
  tool:
    image: ${IMAGE}
    profiles: [tools]
    links: ["store:depot"]
    command: ["getent", "hosts", "depot", "store"]
    networks: [back]
configs:
  server:
    content: |
      $$s = IO::Socket::INET->new(Listen => 5, LocalPort => 80, ReuseAddr => 1);
      while ($$c = $$s->accept) { <$$c>; print $$c "HTTP/1.0 200 OK\r\n\r\n$$ENV{WORD}"; close $$c }
secrets:
  key: { environment: KEY }
networks: { front: {}, back: { internal: true } }
volumes: { data: {} }
