# The three packages, as for Debian. packaging/pack defines `tree` (an unpacked archive) and `tree_version`.
%global __os_install_post %{nil}
%global _build_id_links none
%global _buildhost roadstead
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global units /usr/lib/systemd/system

Name: roadstead
Version: %{tree_version}
Release: 1
Summary: Container engine and orchestrator
License: Apache-2.0

%description
Builds, distributes and runs containers, on one host or many.

%package agent
Summary: Roadstead's container engine
Requires: findutils rsync util-linux xfsprogs
Requires(pre): /usr/sbin/useradd
# RHEL has no btrfs, and restic only in EPEL.
Recommends: btrfs-progs ca-certificates git-core restic roadstead-ctl
Suggests: passt

%description agent
Runs containers on this host: alone, or as a node of a Roadstead cluster.
Containers keep running while it is restarted or upgraded.

%package controller
Summary: Roadstead's control plane
Requires: ca-certificates
Recommends: roadstead-ctl

%description controller
Stores a Roadstead cluster's state and schedules services on its nodes.

%package ctl
Summary: Roadstead's command line

%description ctl
Manages a Roadstead cluster, and the containers of this host.

%install
mkdir -p %{buildroot}
cp -a %{tree} %{buildroot}/usr
cd %{buildroot}
install -D -t usr/libexec/roadstead usr/bin/controller
mv usr/share/systemd/user usr/lib/systemd
for program in agent controller; do
    install -D -m 600 -t etc/roadstead usr/share/roadstead/$program.conf
    install -D -m 644 -t usr/share/doc/roadstead-$program usr/share/roadstead/install.md
    install -D -m 644 -t usr/share/roadstead-$program usr/share/roadstead/prometheus-rules.yaml
done
for program in agent controller ctl; do
    install -D -m 644 -t usr/share/licenses/roadstead-$program usr/share/roadstead/LICENSE
done
rm -r usr/share/roadstead

%pre agent
groupadd --system --force docker
id roadstead-manager >/dev/null 2>&1 ||
    useradd --system --user-group --home-dir /nonexistent --shell /sbin/nologin roadstead-manager

%posttrans agent
[ ! -d /run/systemd/system ] || { systemctl daemon-reload && systemctl try-restart roadstead-agent; } || true

%preun agent
[ "$1" != 0 ] || [ ! -d /run/systemd/system ] || systemctl --quiet disable --now roadstead-agent roadstead-containers || true

%posttrans controller
[ ! -d /run/systemd/system ] || { systemctl daemon-reload && systemctl try-restart roadstead-controller; } || true

%preun controller
[ "$1" != 0 ] || [ ! -d /run/systemd/system ] || systemctl --quiet disable --now roadstead-controller || true

%files agent
%dir /etc/roadstead
%config(noreplace) /etc/roadstead/agent.conf
/usr/bin/agent
/usr/bin/roadstead-agent
/usr/bin/agent-oci
/usr/libexec/roadstead
%{units}/roadstead-agent.service
%{units}/roadstead-containers.service
/usr/lib/systemd/user/roadstead-agent.service
/usr/share/man/man1/agent*
/usr/share/man/man1/roadstead-agent.1.gz
/usr/share/doc/roadstead-agent
/usr/share/roadstead-agent
%license /usr/share/licenses/roadstead-agent

%files controller
%dir /etc/roadstead
%config(noreplace) /etc/roadstead/controller.conf
/usr/bin/controller
/usr/bin/roadstead-controller
%{units}/roadstead-controller.service
/usr/share/man/man1/controller*
/usr/share/man/man1/roadstead-controller.1.gz
/usr/share/doc/roadstead-controller
/usr/share/roadstead-controller
%license /usr/share/licenses/roadstead-controller

%files ctl
/usr/bin/ctl
/usr/bin/roadstead
/usr/share/bash-completion/completions/*
/usr/share/man/man1/ctl*
/usr/share/man/man1/roadstead.1.gz
%license /usr/share/licenses/roadstead-ctl
