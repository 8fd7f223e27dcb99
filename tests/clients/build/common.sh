# What the scripts about builds share. BUILD is the client: `make clients` runs them with buildx, `make test` with `ctl build`.
scripts=$(cd "$(dirname "$0")" && pwd)
. "$scripts/../common.sh"
BUILD=${BUILD:-docker buildx build}
build() { quietly $BUILD --progress plain "$@"; }
said() { grep -Eq -e "$1" "$work/said" || { tail -n 40 "$work/said" >&2; fail "the build did not say: $1"; }; }
# refused WORDS ARGUMENT...
refused() {
    words=$1
    shift
    ! $BUILD --progress plain "$@" > "$work/said" 2>&1 || fail "built: $*"
    said "$words"
}
# A Dockerfile on the test image, one argument a line.
steps() { printf '%s\n' "FROM $IMAGE" "$@" > Dockerfile; }
inside() { docker run --rm "$1" sh -ec "$2"; }
forget() { quietly docker builder prune --all --force; }
servers=
trap 'kill $servers 2> /dev/null || true; wait' EXIT
# serve URL COMMAND...
serve() {
    url=$1
    shift
    "$@" > "$work/server.log" 2>&1 &
    servers="$servers $!"
    eventually curl -s "$url"
}
registry=localhost:5000
start_registry() {
    printf 'version: 0.1\nstorage: {filesystem: {rootdirectory: %s}}\nhttp: {addr: "127.0.0.1:5000"}\n' "$work/registry" > "$work/registry.yml"
    serve "$registry/v2/" docker-registry serve "$work/registry.yml"
}
# The current directory, as git://127.0.0.1/app.git.
publish_repository() {
    git init -q
    git add .
    git -c user.name=a -c user.email=a@example.com commit -qm first
    git clone -q --bare . ../app.git
    /usr/lib/git-core/git-daemon --export-all --listen=127.0.0.1 --reuseaddr --base-path="$work" 2> /dev/null &
    servers="$servers $!"
    eventually git ls-remote git://127.0.0.1/app.git
}
manifest() { skopeo inspect --raw --tls-verify=false "docker://$1"; }
mkdir project
cd project
