#!/bin/sh
# Where files come from.
. "$(dirname "$0")/common.sh"
steps 'COPY . /all'
mkdir many was-directory
files=1000
[ "${ROADSTEAD_STRESS:-}" != 1 ] || files=10000
(cd many && seq $files | split -l 1 -a 4)
echo 1 > was-directory/file
echo 1 > was-file
build .
rm -r was-directory was-file many/xaaab
mkdir was-file
touch was-directory was-file/inner
echo changed > many/xaaaa
build --tag synced .
said 'transferring context: 8 ?B'
same "$(inside synced 'cd /all; find . | sort | md5sum; cat many/xaaaa')" "$(find . | LC_ALL=C sort | md5sum; echo changed)" "the copy"
rm -r many was-*

mkdir -p src/a src/b
for file in src/a/one.c src/a/one.h src/b/two.c grüße über; do echo "$file" > "$file"; done
printf '\357\273\277über\r\n' > .dockerignore
steps 'COPY --parents src/./**/*.c /t/parents/' 'COPY --exclude=**/*.c --chmod=go-r src /t/rest' 'COPY --link --chown=7:8 *e *r /t/link/'
build --tag flags .
same "$(inside flags 'cd /t; find * -type f | sort | xargs stat -c %n:%a:%u' | xargs)" \
    "link/.dockerignore:644:7 link/Dockerfile:644:7 link/grüße:644:7 parents/a/one.c:644:0 parents/b/two.c:644:0 rest/a/one.h:600:0" "flags of COPY"

steps 'ARG EMPTY' 'COPY ${EMPTY} /whole' 'COPY --link grüße /tmp/' 'COPY --link --chown=200 src /etc/app/'
build --tag linked .
same "$(inside linked 'stat -c %a:%u /tmp /etc /etc/app /whole/src' | xargs)" "1777:0 755:0 755:200 755:0" "directories below COPY --link"
sed -i '1a RUN chmod 700 /tmp' Dockerfile
build --tag linked .
same "$(inside linked 'stat -c %a /tmp')" 700 "COPY --link on another base"
said CACHED

steps 'COPY version /'
for version in 1.0.1 1.0.2; do
    echo $version > version
    touch -d 2020-01-01 version
    build --tag versioned .
    same "$(inside versioned 'cat /version')" $version "a file with its old size and time"
done
printf 'version\n.\0e\0n\0v\0' > .dockerignore
refused 'cannot read .dockerignore' .
rm .dockerignore

steps 'COPY src/b/two.c /'
tar -czf ../context.tar.gz .
web=http://127.0.0.1:8000
serve $web busybox httpd -f -p 127.0.0.1:8000 -h "$work"
for context in - $web/context.tar.gz; do
    build --tag archive $context < ../context.tar.gz
    same "$(inside archive 'cat /two.c')" src/b/two.c "the context $context"
done
build --file - . < Dockerfile
sum=$(sha256sum < ../context.tar.gz | cut -c 1-64)
steps "ADD --checksum=sha256:$sum $web/context.tar.gz /" "ADD --unpack $web/context.tar.gz /unpacked"
build --tag added - < Dockerfile
same "$(inside added 'stat -c %a /context.tar.gz; cat /unpacked/src/b/two.c' | xargs)" "600 src/b/two.c" "downloads"
echo >> ../context.tar.gz
refused 'digest mismatch' .
echo /:me:secret > ../httpd.conf
serve 127.0.0.1:8001 busybox httpd -f -p 127.0.0.1:8001 -h "$work" -c "$work/httpd.conf"
steps 'ADD http://127.0.0.1:8001/context.tar.gz /'
refused 401 .
LOGIN="Basic $(printf me:secret | base64)" build --secret id=HTTP_AUTH_HEADER_127.0.0.1,env=LOGIN .
echo '{
    auto_https off
    admin off
}
http://127.0.0.1:8002 {
    bind 127.0.0.1
    respond {header.Authorization}
}' > ../Caddyfile
serve 127.0.0.1:8002 env HOME="$work" caddy run --config "$work/Caddyfile"
steps 'ADD http://127.0.0.1:8002/header /'
TOKEN=secret build --tag token --secret id=HTTP_AUTH_TOKEN_127.0.0.1,env=TOKEN .
same "$(inside token 'cat /header')" "Bearer secret" "a token for a download"

printf '%s\n' 'ARG SOURCE_DATE_EPOCH=1000' "FROM $IMAGE" 'ARG SOURCE_DATE_EPOCH' 'RUN echo $SOURCE_DATE_EPOCH > /epoch' > Dockerfile
build --tag dated .
same "$(inside dated 'cat /epoch; stat -c %Y /epoch' | xargs)" "1000 1000" "the default of SOURCE_DATE_EPOCH"

publish_repository
# With `make clients` this is the agent's home too, and must not change the files.
printf '[core]\nautocrlf = true\n' > "$SCRATCH/.gitconfig"
printf '%s\n' 'FROM renamed' 'COPY --from=code two.c /' "ADD --keep-git-dir --checksum=$(git rev-parse HEAD) git://127.0.0.1/app.git /app" > Dockerfile
for turn in 1 2; do
    build --build-context "renamed=docker-image://$IMAGE" --build-context code=git://127.0.0.1/app.git#:src/b --iidfile ../id$turn .
done
same "$(inside "$(cat ../id1)" 'stat -c %a /two.c /app/src; cat /two.c /app/.git/HEAD' | xargs)" "644 755 src/b/two.c $(git rev-parse HEAD)" "a repository"
same "$(cat ../id1)" "$(cat ../id2)" "the same commit again"
rm "$SCRATCH/.gitconfig"
build --tag dated --build-arg SOURCE_DATE_EPOCH=context git://127.0.0.1/app.git
same "$(inside dated 'cat /epoch')" "$(git log -1 --format=%ct)" "the time of the context"

commit() { git -c user.name=a -c user.email=a@example.com "$@"; }
printf '[submodule "private"]\npath = private\nurl = git://127.0.0.1/absent.git\n' > .gitmodules
git add .gitmodules
git update-index --add --cacheinfo "160000,$(git rev-parse HEAD),private"
commit commit -qm second
commit tag -am release v1.2.3
git push -q ../app.git v1.2.3
steps 'ADD git://127.0.0.1/app.git#v1.2.3 /app'
refused absent.git .
printf '%s\n' 'FROM scratch' 'ADD --keep-git-dir git://127.0.0.1/app.git?submodules=false#v1.2.3 /' > Dockerfile
build --output ../kept .
same "$(git -C ../kept describe)" v1.2.3 "the tag in a kept .git"
echo "ok build/sources"
