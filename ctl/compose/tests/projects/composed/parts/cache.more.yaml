services:
  cache:
    command: --size ${SIZE}
