#!/bin/sh
# A frontend image and an LLB client, written with BuildKit's own Go library as Debian has it.
. "$(dirname "$0")/common.sh"
mkdir ../frontend
echo "{\"Replace\": {\"/usr/share/gocode/src/github.com/tonistiigi/fsutil/types/added.go\": \"$scripts/llb/stat.go\"}}" > ../overlay
GO111MODULE=off GOPATH=/usr/share/gocode CGO_ENABLED=0 GOCACHE=$MODULES/go go build -overlay ../overlay -o ../frontend/llb "$scripts/llb/main.go"
printf 'FROM scratch\nCOPY llb /\nENTRYPOINT ["/llb"]\n' > ../frontend/Dockerfile
build --tag example.com/frontend ../frontend
printf '# syntax=example.com/frontend\nimage: %s\n' "$IMAGE" > Dockerfile
mkdir -m 750 words
echo hello > words/one
echo gone > words/two
echo ignored > words/three
expected="made:700:7 made/note:640:0 words:750:0 words/loud:644:0 words/one:644:0 HELLO"
look='find * | sort | xargs stat -c %n:%a:%u; cat words/loud'
build --tag fronted .
same "$(inside fronted "cd /out; $look" | xargs)" "$expected" "by a frontend"
quietly ../frontend/llb "$DOCKER_HOST" "$IMAGE" ../out
same "$(cd ../out && sh -c "$look" | xargs)" "$(echo "$expected" | sed s/700:7/700:0/)" "by a client"
rm words/one
refused 'exit code' .
steps 'CMD ["ls", "/absent"]'
build --tag no-frontend .
echo "# syntax=no-frontend" > Dockerfile
refused 'code 2 and without a result' .
said /absent
echo "ok build/llb"
