include:
  - parts/db/compose.yaml
  - path: [parts/cache.yaml, parts/cache.more.yaml]
    project_directory: common
    env_file: parts/cache.env
services:
  web:
    extends: {file: common/base.yaml, service: app}
    environment: [ROLE=web]
    ports: ["80:80"]
    depends_on: [db]
  cache:
    user: local
  worker:
    extends: web
    environment: {ROLE: worker}
    ports: !reset []
