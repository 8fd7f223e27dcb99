#!/bin/sh
# Installs, uses and purges packages on a copy of this machine's file system that ends with the script. Called by packages.rs,
# as process 1 of a namespace of its own: packages.sh PACKAGE...
set -eu

fail() { echo "$*" >&2; exit 1; }

# The agent below would take its containers for its own.
[ ! -e /var/lib/roadstead/agent ] || fail "this machine runs an agent of its own: its containers would end with this test"

copy=$(mktemp -d)
mount --make-rprivate /
mount -t tmpfs tmpfs "$copy"
mkdir "$copy/upper" "$copy/work" "$copy/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$copy/upper,workdir=$copy/work" "$copy/root"
mount -t proc proc "$copy/root/proc"
mount --rbind /dev "$copy/root/dev"
mount --rbind /sys "$copy/root/sys"
# Without /run/systemd nobody talks to this machine's systemd.
for directory in run tmp mnt; do mount -t tmpfs tmpfs "$copy/root/$directory"; done
mkdir "$copy/root/mnt/machine" "$copy/root/tmp/packages" "$copy/root/tmp/data"
cp "$@" "$copy/root/tmp/packages"
# Not chroot: the kernel makes no user namespaces there.
cd "$copy/root"
pivot_root . mnt/machine
cd /
upper=/mnt/machine$copy/upper
# Whoever runs this may have a cluster of their own that ctl would ask.
export HOME=/root ROADSTEAD_CONFIG=/tmp/config.json PATH=/usr/sbin:/usr/bin:/sbin:/bin

# Whatever the packages add is in the upper layer; dpkg's own books and logs don't count, nor does an empty folder that
# `ctl dev` had left on this machine and that went with the packages. System users stay, as is Debian's custom.
left() {
    (cd "$upper" && find . ! -type d) |
        grep -vE '^\./(var/lib/dpkg|var/lib/systemd/deb-systemd-helper[^/]*|var/log|var/cache)/|^\./(etc/ld.so.cache|etc/(passwd|group|g?shadow|sub[ug]id)-?|etc/.pwd.lock|var/lib/roadstead)$' ||
        true
}
[ -z "$(left)" ] || fail "the copy is not clean: $(left)"

# `ctl dev` keeps its data beside that of the packages.
folders() { find /etc/roadstead /var/lib/roadstead /run/roadstead -maxdepth 1 2>/dev/null || true; }
# Purging removes this folder if it is empty, also when it was here before.
rmdir /var/lib/roadstead 2>/dev/null || true
before=$(folders)

dpkg --install /tmp/packages/*.deb
for unit in agent controller; do
    systemd-analyze verify "/usr/lib/systemd/system/roadstead-$unit.service"
    [ ! -e "/etc/systemd/system/multi-user.target.wants/roadstead-$unit.service" ] || fail "$unit was enabled"
    [ -s "/usr/share/roadstead-$unit/prometheus-rules.yaml" ] || fail "$unit has no alert rules"
done
# Out of 100: how much of the host the controller could reach.
systemd-analyze security --offline=true --threshold=20 /usr/lib/systemd/system/roadstead-controller.service >/dev/null

# Containers cannot have their file systems on a copy like this one.
mkdir -p /var/lib/roadstead/agent
mount --bind /tmp/data /var/lib/roadstead/agent
agent 2>/tmp/agent.log &
agent=$!
tries=0
until said=$(ctl info 2>&1); do
    kill -0 "$agent" 2>/dev/null || fail "the agent ended: $(cat /tmp/agent.log)"
    tries=$((tries + 1))
    [ "$tries" -lt 600 ] || fail "the agent does not answer: $said"
    sleep 0.1
done
ctl run --detach --name web roadstead/hello
kill "$agent"
wait "$agent" || fail "the agent ended with $?: $(cat /tmp/agent.log)"
pgrep -f 'agent keeper' >/dev/null || fail "the container did not outlive the agent"

dpkg --remove roadstead-agent
! pgrep -f 'agent keeper' >/dev/null || fail "containers outlive the package"
umount /var/lib/roadstead/agent
dpkg --purge roadstead-agent roadstead-controller roadstead-ctl
[ -z "$(left)" ] || fail "left behind: $(left)"
[ "$(folders)" = "$before" ] || fail "left behind: $(folders)"
echo "nothing is left"
