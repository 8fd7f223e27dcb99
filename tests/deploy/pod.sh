#!/bin/sh
# Runs the command of a container as it would run on Kubernetes: pod.sh IMAGE DIRECTORY USER COMMAND...
# IMAGE is a file system, DIRECTORY/mounts has lines: SOURCE TARGET rw|ro. Called by pods.rs, in a mount namespace of its own.
set -eu
image=$1
directory=$2
user=$3
shift 3

mount --make-rprivate /
top=$directory/top
mkdir -p "$top"
mount -t tmpfs tmpfs "$top"
mkdir "$top/upper" "$top/work" "$top/root"
mount -t overlay overlay -o "lowerdir=$image,upperdir=$top/upper,workdir=$top/work" "$top/root"
for name in proc dev; do
    mkdir -p "$top/root/$name"
    mount --rbind "/$name" "$top/root/$name"
done
mkdir -p "$top/root/sys"
mount -t sysfs sysfs "$top/root/sys"
while read -r source target mode; do
    mkdir -p "$(dirname "$top/root$target")"
    if [ -d "$source" ]; then mkdir -p "$top/root$target"; else touch "$top/root$target"; fi
    mount --rbind "$source" "$top/root$target"
    [ "$mode" = rw ] || mount -o remount,bind,ro "$top/root$target"
done <"$directory/mounts"

if [ "$user" != 0 ]; then
    mount -o remount,ro "$top/root"
    exec chroot --userspec="$user:$user" --groups="$user" "$top/root" "$@"
fi
# Not chroot: the kernel makes no user namespaces there, and agents need them.
mkdir -p "$top/root/mnt"
cd "$top/root"
pivot_root . mnt
exec "$@"
