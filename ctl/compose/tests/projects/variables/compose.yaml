services:
  web:
    image: example/web:$TAG
    profiles: [extra]
    deploy:
      replicas: ${REPLICAS}
    read_only: ${READ_ONLY:-true}
    env_file:
      - first.env
      - second.env
      - {path: missing.env, required: false}
      - {path: raw.env, format: raw}
    label_file: labels.txt
    labels: {own: compose, $TAG: key}
    environment:
      OWN: compose
      PROJECT: ${COMPOSE_PROJECT_NAME}
      SHELL_WINS: ${FROM_SHELL}
      QUOTED: ${SINGLE}|${DOUBLE}|${LINES}|${SPACED}|${COLON}|${HASH}
      DEFAULTS: ${EMPTY:-a}|${EMPTY-b}|${UNSET-c}|${UNSET:-${ALSO:-${TAG}}}|${UNSET:-{x}}
      OTHERS: ${EMPTY:+a}|${EMPTY+b}|${UNSET+c}|${TAG:?needed}|${EMPTY?needed}
      LITERAL: $$TAG $1 5$ $$$TAG ${UNSET}.
  inactive:
    image: example/inactive
    profiles: [never]
    env_file: missing.env
