# What the scripts beside this one share. Each works in a directory of its own, against the engine at DOCKER_HOST.
set -eu
fail() { echo "FAILED: $*" >&2; exit 1; }
same() { [ "$1" = "$2" ] || fail "$3: \"$1\" instead of \"$2\""; }
# Shows a command's output only if it fails.
quietly() { "$@" > "$work/said" 2>&1 || { tail -n 30 "$work/said" >&2; fail "$*"; }; }
eventually() {
    for _ in $(seq 400); do
        ! "$@" > /dev/null 2>&1 || return 0
        sleep 0.3
    done
    quietly "$@"
}
work=$(mktemp -d "$SCRATCH/XXXXXX")
cd "$work"
