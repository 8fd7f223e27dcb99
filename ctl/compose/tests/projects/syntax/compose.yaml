# Short and long syntaxes.
name: Syntax.Sample
x-limits: &limits
  mem_limit: 1.5g
  cpus: 0.5
x-quiet: &quiet
  logging: {driver: json-file, options: {max-file: 3, max-size: 1m}}
  cpus: 2
services:
  short:
    <<: [*limits, *quiet]
    build: ./app
    command: serve --title "two words" 'it''s' a\ b "" "x\ny"
    entrypoint: []
    environment: [A=1, B=, C, FROM_SHELL, D=x=y, A=2]
    labels: [one, two=2]
    ports: [80, "8000-8001:80-81/udp", "127.0.0.1:9000-9005:90", "[::1]:70:70", "127.0.0.1::55", "3000-3001"]
    expose: [1, 2/udp]
    volumes: [/cache, "data:/data:ro,nocopy", "./site:/srv/site/:z,rshared,cached", "~/keys:/keys:ro"]
    secrets: [token]
    configs: [motd]
    devices: [/dev/fuse, "/dev/sdb:/dev/disk:r"]
    ulimits: {nproc: 5, core: 0, memlock: -1}
    healthcheck: {test: curl -f localhost || exit 1, interval: 90s, timeout: 1.5s, retries: 0, start_period: 1d}
    extra_hosts: ["b:10.0.0.2", "a=[::2]"]
    dns: 10.0.0.53
    tmpfs: /run
    gpus: all
    tty: "true"
    init: false
    links: ["long:alias"]
    volumes_from: ["sidecar:ro"]
    sysctls: [net.core.somaxconn=1024]
    pull_policy: if_not_present
  long:
    image: example/long:1
    command: run && ignored
    build:
      context: .
      dockerfile_inline: FROM scratch
      args: {SET: 1, FROM_SHELL: , UNSET: }
      additional_contexts: {docs: ./docs, base: "docker-image://alpine"}
      secrets: [token]
      ssh: [default]
      shm_size: 1m
    environment: {NONE: , FLOAT: 1.50, OCTAL: 010, HEX: 0x10, BOOL: true, WORD: yes, BIG: 1_000, TIME: 22:22}
    ports: [{target: 1, published: 2}, {target: 53, published: "53", protocol: udp, mode: host, name: dns}]
    volumes:
      - {type: bind, source: ./a, target: /a}
      - {type: bind, source: /b, target: /b, bind: {create_host_path: false, propagation: rslave}}
      - {type: tmpfs, target: /t, tmpfs: {size: 1k, mode: 0755}}
      - {type: volume, source: old, target: /v, volume: {subpath: sub}}
    secrets: [{source: token, target: other, mode: 0440, uid: "1"}]
    ulimits: {nofile: {soft: 1, hard: 2}}
    extra_hosts: {b: [10.0.0.2, "::1"]}
    networks: {back: {aliases: [db], priority: 2}, outside: }
    blkio_config: {weight: 10, device_read_bps: [{path: /dev/sda, rate: 1k}]}
    develop: {watch: [{path: ./src, action: sync, target: /src, ignore: tmp}]}
    stop_grace_period: 500ms
    deploy:
      replicas: 0
      update_config: {parallelism: 0, delay: 1h, max_failure_ratio: 0.25}
      resources: {limits: {cpus: "0.50", memory: 64M}, reservations: {devices: [{capabilities: [gpu], count: all}]}}
  sidecar:
    image: example/sidecar
    network_mode: service:long
    # Not YAML 1.2, but Compose reads it.
    command: [
    wget, -O, -, URL
    ]
    entrypoint: 'sh -c "it''s
    long"'
    user: "nobody"# comment
    depends_on: {debug: {condition: service_started, required: false}}
  debug:
    image: example/debug
    profiles: [debug]
    networks: [unused]
networks:
  back: {internal: true, enable_ipv6: false, ipam: {config: [{subnet: 10.9.0.0/24}]}}
  outside: {external: {name: shared}}
  unused:
volumes:
  data:
  old: {external: true}
secrets:
  token: {environment: FROM_SHELL}
configs:
  motd:
    content: |
      costs $$5
      and the file ends without a line break