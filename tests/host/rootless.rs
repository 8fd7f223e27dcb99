//! A rootless agent whose cgroups come from the user's systemd. They have controllers only on a host with version 2 alone,
//! as in `make platforms`.

use crate::machine::Machine;

/// Her home is no overlay. A user namespace may mount `/proc` and `/sys` only where they are in full view, which
/// systemd-nspawn prevents.
const USER: &str = "useradd -u 1000 -m -d /var/lib/roadstead/dora dora && chmod 666 /dev/net/tun && \
                    mkdir /mnt/proc /mnt/sys && mount -t proc proc /mnt/proc && mount -t sysfs sysfs /mnt/sys && \
                    loginctl enable-linger dora && systemctl start user@1000";

#[test]
fn a_user_gets_cgroups_from_systemd_as_a_service_and_from_a_shell() {
    let machine = Machine::new();
    machine.install(&["uidmap", "passt", "dbus-user-session"]);
    machine.run(&format!("dpkg -i roadstead-agent*.deb roadstead-ctl*.deb && {USER}"));
    let dora =
        "setpriv --reuid dora --regid dora --init-groups --reset-env env XDG_RUNTIME_DIR=/run/user/1000";
    let run = |line: &str| machine.run(&format!("{dora} {line}"));

    // The pasta of Debian 12 is too old.
    machine.run(&format!("{dora} agent 2>&1 | grep 'or slirp4netns'"));
    machine.install(&["slirp4netns"]);
    run("systemctl --user enable --now roadstead-agent || ! journalctl -n 20");
    run("ctl run -d --name web -p 8080:80 roadstead/hello");
    let pid = machine.run("pgrep -u dora -x hello");
    let cgroup = machine.run(&format!("sed -n 's/^0:://p' /proc/{pid}/cgroup"));
    assert!(cgroup.contains("/user@1000.service/") && cgroup.contains(".scope/roadstead/"), "{cgroup}");
    run("systemctl --user restart roadstead-agent");
    machine
        .until("curl -fs localhost:8080 && curl -fs --unix-socket /run/user/1000/docker.sock http://d/_ping");
    assert_eq!(machine.run("pgrep -x hello"), pid);
    run("sh -c 'ctl pause web && ctl unpause web && ctl stats --no-stream'");
    let limit = "ctl run -d --memory 64m --cpus 0.5 --pids-limit 9 roadstead/hello";
    if machine.run("stat -f -c %T /sys/fs/cgroup") == "cgroup2fs" {
        let id = run(limit);
        let limits =
            machine.run(&format!("cd /sys/fs/cgroup{cgroup}/../{id}* && cat memory.max cpu.max pids.max"));
        assert_eq!(limits, "67108864\n50000 100000\n9");
    } else {
        machine.run(&format!("{dora} {limit} 2>&1 | grep 'no cgroup controller memory'"));
    }
    run("agent shutdown");
    machine.until("! pgrep 'hello|agent|slirp'");

    // From a cgroup that is not hers, as after a login over ssh.
    machine.run(&format!("systemd-run {dora} agent"));
    machine.until(&format!("{dora} ctl start web"));
    machine.run("grep .scope/roadstead/ /proc/$(pgrep -x hello)/cgroup");
}
