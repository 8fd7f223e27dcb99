services:
  cache:
    image: example/cache
    volumes: ["./cache:/cache"]
