#!/bin/sh
# Caches that travel. Each step writes a random number, which shows whether it ran again.
. "$(dirname "$0")/common.sh"
start_registry
cat > Dockerfile <<END
FROM $IMAGE AS compile
RUN cat /proc/sys/kernel/random/uuid > /dependencies
COPY source /
RUN cat /dependencies /proc/sys/kernel/random/uuid > /program
FROM $IMAGE AS final
COPY --from=compile /program /
RUN cat /program /proc/sys/kernel/random/uuid > /result
END
# Builds, and prints for each of the three steps whether it is that of the first build.
kept() {
    build --tag app "$@" .
    inside app 'cat /result' | while read -r number; do grep -c "$number" ../first || true; done | tr -d '\n'
    quietly docker rmi app
}
echo 1 > source
build --tag $registry/app --push --cache-to type=inline --cache-to type=registry,ref=$registry/cache,mode=max \
    --cache-to type=local,dest=../cache,mode=max --cache-from $registry/cache --cache-from type=local,src=../cache .
inside $registry/app 'cat /result' > ../first
quietly docker rmi $registry/app
same "$(kept --no-cache-filter final)" 110 "--no-cache-filter final"
same "$(kept --no-cache-filter compile)" 000 "--no-cache-filter compile"
for from in $registry/app type=registry,ref=$registry/cache type=local,src=../cache; do
    forget
    touch -d @1000 source
    same "$(kept --cache-from "$from")" 111 "from $from"
done
# A build that skips a stage passes its cache on.
forget
same "$(kept --cache-from $registry/cache --cache-to type=local,dest=../again,mode=max)" 111 "from and to"
forget
echo 2 > source
same "$(kept --cache-from type=local,src=../again)" 100 "a changed source"
forget
echo 1 > source
for blob in ../cache/blobs/sha256/*; do ! gzip -t < "$blob" 2> /dev/null || echo damaged > "$blob"; done
same "$(kept --cache-from type=local,src=../cache)" 000 "a damaged cache"
refused 'unsupported cache type' --cache-to type=unheard-of .
echo "ok build/cache"
