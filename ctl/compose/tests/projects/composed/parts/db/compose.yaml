name: ignored
services:
  db:
    image: example/db:${VERSION}-${FROM_SHELL}
    build: {target: db}
    environment: [VERSION]
    volumes: ["data:/data", "./init:/init"]
volumes:
  data:
