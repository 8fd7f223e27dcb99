services:
  root:
    build: ./app
    environment: {ROLE: none, LEVEL: info}
  app:
    extends: root
    volumes: ["./static:/static"]
    env_file: base.env
