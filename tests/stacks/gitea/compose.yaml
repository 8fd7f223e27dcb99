services:
  server:
    image: localhost/zoo/gitea:${RELEASE}
    container_name: gitea
    restart: always
    depends_on: [db]
    networks: [gitea]
    ports: ["3000:3000"]
    volumes:
      - gitea:/data
      - ./app.ini:/etc/app.ini:ro
  db:
    image: localhost/zoo/postgres:${RELEASE}
    restart: always
    networks: [gitea]
    environment:
      POSTGRES_PASSWORD: example
    volumes:
      - postgres:/var/lib/postgresql/data
networks:
  gitea:
volumes:
  gitea:
  postgres:
