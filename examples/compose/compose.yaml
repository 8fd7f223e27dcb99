services:
  web:
    image: busybox
    command: httpd -f -h /www
    init: true
    ports: ["8087:80"]
    volumes: ["./counter.cgi:/www/cgi-bin/index.cgi:ro"]
    networks: [front, back]
    depends_on:
      redis:
        condition: service_healthy

  redis:
    image: redis:7
    command: redis-server --appendonly yes --protected-mode no
    volumes: ["data:/data"]
    networks: [back]
    healthcheck:
      test: redis-cli ping | grep PONG
      interval: 1s
      retries: 30

networks:
  front:
  back:
    internal: true

volumes:
  data:
