#!/bin/sh
# Debian's busybox for arm64 under qemu. A host that has no emulator registered gets one until the end of this script.
. "$(dirname "$0")/common.sh"
entries=/proc/sys/fs/binfmt_misc
if ! grep -qs 'magic 7f454c46.*b700$' $entries/*; then
    [ -e $entries/register ] || mount -t binfmt_misc binfmt_misc $entries
    sed "s|^:[^:]*:|:roadstead-test:|; s|:/usr/|:$MODULES/qemu/usr/|" "$MODULES/qemu/usr/lib/binfmt.d/qemu-aarch64.conf" > $entries/register
    trap 'echo -1 > $entries/roadstead-test' EXIT
fi
tar -C "$MODULES/arm64" -c . | quietly docker import --platform linux/arm64 - arm:1
same "$(docker run --rm --platform linux/arm64 arm:1 busybox uname -m)" aarch64 "the processor"
quietly docker run --rm arm:1 busybox true
grep -q 'does not match the detected host platform' said || fail "no warning about the platform"
cat > Dockerfile <<END
FROM $IMAGE AS amd64
RUN uname -m > /built
FROM arm:1 AS arm64
RUN ["busybox", "sh", "-c", "uname -m > /built"]
FROM \$TARGETARCH
END
quietly docker buildx build --platform linux/amd64,linux/arm64 --tag both .
same "$(docker run --rm both cat /built) $(docker run --rm --platform arm64 both busybox cat /built)" "x86_64 aarch64" "built on"
echo "ok platforms"
