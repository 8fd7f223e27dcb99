#!/bin/sh
# What a step may do, and what is said when it fails.
. "$(dirname "$0")/common.sh"
steps 'RUN test $(ulimit -n) = 99 && grep 10.9.8.7 /etc/hosts && grep "shm.*size=8192k" /proc/mounts && ! grep 4294967295 /proc/self/uid_map' \
    'RUN --mount=type=tmpfs,target=/t cp /bin/true /t && /t/true' \
    'RUN --mount=target=/c,rw rm /c/Dockerfile' \
    "RUN --mount=type=cache,target=/c,from=$IMAGE,source=/etc test -s /c/passwd" \
    'USER 7' 'RUN --mount=type=cache,target=/c,uid=7 touch /c/mine' 'RUN --device=example.com/absent true'
build --ulimit nofile=99 --add-host db:10.9.8.7 --add-host host:host-gateway --shm-size 8m .
steps 'RUN --security=insecure mount -t tmpfs tmpfs /tmp' 'RUN --network=host grep roadstead0 /proc/net/dev'
build --allow security.insecure --allow network.host .
refused 'security.insecure is not allowed' --allow network.host .
refused 'network.host is not allowed' --allow security.insecure .

images=$(docker images --all --quiet)
steps 'RUN seq 100; exit 7'
refused 'exit code: 7' .
said '2 \| >>> RUN seq'
said '^[^#]* 100$'
steps 'COPY absent /'
refused '"/absent": not found' .
steps 'RUN --mount=type=secret,id=key,required true'
refused 'secret id=key' .
steps 'COPY --link --chwon=1 . /'
refused 'Dockerfile:2:13' .
refused 'no such file' --file Absent .
same "$(docker images --all --quiet)" "$images" "images after failed builds"

running() { [ "$(docker ps --all --quiet --filter label=roadstead.build-step | wc -l)" = "$1" ]; }
eventually running 0
steps 'RUN sleep 1001' "FROM $IMAGE" 'RUN sleep 1002' 'FROM scratch' 'COPY --from=0 / /' 'COPY --from=1 / /'
setsid $BUILD . > /dev/null 2>&1 &
eventually running 2
kill -9 -$!
eventually running 0

printf '%s\n' '# app is what we ship' "FROM $IMAGE AS app" '# VERSION of it' 'ARG VERSION=3' 'CMD sleep' > Dockerfile
refused JSONArgsRecommended --check .
build .
said JSONArgsRecommended
refused 'a warning fails the build' --build-arg BUILDKIT_DOCKERFILE_CHECK=error=true .
sed -i '1i# check=skip=JSONArgsRecommended' Dockerfile
build --check .
build --call outline .
said 'VERSION.*3.*of it'
build --call targets .
said 'app \(default\).*is what we ship'
echo "ok build/steps"
