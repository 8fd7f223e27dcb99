#!/bin/sh
# Small compose projects, each about one thing that people do with compose.
. "$(dirname "$0")/common.sh"

# Starts the project that is on standard input; `*idle` there is a service that waits.
up() {
    export COMPOSE_PROJECT_NAME="$1"
    { echo "x-idle: &idle { image: '$IMAGE', command: [sleep, '1000'], init: true }"; cat; } > compose.yaml
    quietly docker-compose up --detach --wait
}
inside() { docker-compose exec -T "$@"; }
down() {
    quietly docker-compose down --volumes --remove-orphans --rmi local --timeout 1
    echo "ok compose: $COMPOSE_PROJECT_NAME"
}

up fixed-port <<'END'
services: { app: { <<: *idle, ports: ["18070:80"], environment: { V: "${V:-1}" }, volumes: [/kept] } }
END
inside app touch /kept/file
quietly env V=2 docker-compose up --detach
same "$(inside app sh -c 'echo $V /kept/*')" "2 /kept/file" "recreated with its anonymous volume"
down

up sidecar <<'END'
services:
  app: { <<: *idle, ipc: shareable, volumes: [/shared] }
  side: { <<: *idle, network_mode: "service:app", pid: "service:app", ipc: "service:app", volumes_from: [app] }
END
for kind in net pid ipc; do
    same "$(inside side readlink /proc/self/ns/$kind)" "$(inside app readlink /proc/self/ns/$kind)" "$kind"
done
down

up addresses <<'END'
services: { app: { <<: *idle, networks: { lan: { ipv4_address: 172.30.5.9 } }, extra_hosts: ["far:192.0.2.9"] } }
networks:
  lan:
    driver_opts: { com.docker.network.bridge.host_binding_ipv4: 0.0.0.0, com.docker.network.driver.mtu: 1400 }
    ipam: { config: [{ subnet: 172.30.5.0/24 }] }
END
same "$(inside app getent hosts app far | awk '{ printf "%s ", $1 }')" "172.30.5.9 192.0.2.9 " addresses
down

up hardened <<'END'
services:
  app:
    <<: *idle
    user: "1000:1000"
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    deploy: { replicas: 2, resources: { limits: { cpus: "0.5", memory: 64M, pids: 50 } } }
END
quietly inside --index 2 app sh -c '! touch /tmp/a && grep "NoNewPrivs:.1" /proc/self/status'
down

printf 'GREETING="a b"\r\n' > app.env
echo token > token
up files <<'END'
services: { app: { <<: *idle, env_file: app.env, secrets: [token], volumes: ["./out:/out"], post_start: [{ command: touch /out/hook }] } }
secrets: { token: { file: token } }
END
same "$(inside app sh -c 'echo $GREETING $(cat /run/secrets/token)') $(ls out)" "a b token hook" files
down

up tests <<'END'
services:
  app: *idle
  tests: { <<: *idle, command: [sh, -c, "echo 1 failed; exit 3"], profiles: [tests] }
END
code=0
docker-compose up --exit-code-from tests tests > log 2>&1 || code=$?
same "$code $(grep -c '1 failed' log)" "3 1" "exit code and output"
COMPOSE_PROFILES=tests down

up unhealthy <<'END'
services: { app: { <<: *idle, healthcheck: { test: "${CHECK:-true}", interval: 200ms, retries: 1 } } }
END
! CHECK=false docker-compose up --detach --wait > log 2>&1 || fail "an unhealthy service counts as up"
quietly grep 'is unhealthy' log
down

mkdir src
echo one > src/page
printf 'FROM %s\nARG V\nRUN echo $V > /version\nCOPY src /src\nCMD ["sleep", "1000"]\n' "$IMAGE" > Dockerfile
up built <<'END'
services: { app: { build: { context: ., args: { V: "7" } }, init: true } }
END
echo two > src/page
quietly docker-compose up --detach --build
same "$(inside app cat /version /src/page | xargs)" "7 two" "built again"
down

up watch <<'END'
services:
  app: { build: ., init: true, develop: { watch: [{ action: sync, path: src, target: /src }, { action: rebuild, path: Dockerfile }] } }
END
docker-compose watch --no-up > log 2>&1 &
watcher=$!
trap 'kill $watcher 2> /dev/null' EXIT
eventually grep -i 'watch enabled' log
echo three > src/page
eventually inside app grep three /src/page
echo 'RUN touch /rebuilt' >> Dockerfile
eventually inside app test -e /rebuilt
down
