# What the picture of `ctl top` shows.
name: shop
services:
  web:
    image: roadstead/hello
    x-route: shop.example.com=80,tls=off
    deploy: {replicas: 3}
  api:
    image: roadstead/hello
    x-route: shop.example.com/api=80,tls=off
    deploy: {replicas: 2}
  worker:
    image: localhost/jobs:1
    command: [sh, -c, "while sleep 9; do seq $$((RANDOM * 6)) | md5sum; done"]
    stop_signal: SIGKILL
    deploy: {replicas: 2}
  report:
    image: localhost/jobs:1
    command: [sh, -c, date]
    x-schedule: "0 3 * * *"
