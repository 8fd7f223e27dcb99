//! The install script and the RPM packages of a release, on a host with systemd.

use crate::machine::Machine;

const START: &str = "systemctl enable --now roadstead-agent";
const INSTALL: &str = "sh /srv/dist/install.sh";

/// The agent is a new one afterwards, and the container the same.
fn upgrade(machine: &Machine, command: &str) {
    machine.run(
        "echo '# mine' >> /etc/roadstead/agent.conf && ctl run -d -p 8080:80 -v orders:/data roadstead/hello",
    );
    let processes =
        || ["pgrep -x hello", "systemctl show -p MainPID roadstead-agent"].map(|line| machine.run(line));
    let [container, agent] = processes();
    machine.run(command);
    assert_eq!(processes()[0], container);
    assert_ne!(processes()[1], agent);
    machine.until("grep mine /etc/roadstead/agent.conf && curl -fs localhost:8080");
}

#[test]
fn the_archive_and_the_rpm_packages_are_installed_upgraded_and_removed() {
    let machine = Machine::new();
    machine.install(&["rpm", "busybox"]);
    machine.bring_release("archive rpm");
    let code = |line: String| machine.try_run(&line).status.code();
    let files = "find /usr/local /var/tmp ! -type d | sort";
    let before = machine.run(files);

    machine.run("cp -r /srv/dist cut && truncate -s -1 cut/*.gz && mkdir none && touch none/SHA256SUMS");
    assert_eq!(code(INSTALL.to_owned()), Some(2));
    assert_eq!(code(format!("{INSTALL} http://127.0.0.1:9")), Some(3));
    assert_eq!(code(format!("{INSTALL} cut")), Some(4));
    assert_eq!(code(format!("{INSTALL} none")), Some(5));
    assert_eq!(code(format!("touch /usr/local/bin/ctl && {INSTALL} /srv/dist")), Some(6));
    machine.run("rm /usr/local/bin/ctl && mount -t tmpfs -o size=4k full /usr/local/share");
    assert_eq!(code(format!("{INSTALL} /srv/dist")), Some(1));
    machine.run("umount /usr/local/share");
    assert_eq!(machine.run(files), before);

    machine.run("systemd-run busybox httpd -f -p 127.0.0.1:8000 -h /srv/dist");
    machine.until("curl -fsO 127.0.0.1:8000/install.sh");
    machine.run(&format!("umask 077 && sh -s http://127.0.0.1:8000/ < install.sh && {START}"));
    // The controller of a manager runs as another user.
    machine
        .run("ctl cluster init --advertise-addr 127.0.0.1 && ctl cluster leave --force && rm -rf .roadstead");
    upgrade(&machine, "busybox sh install.sh /srv/dist");
    machine.run("/usr/local/share/roadstead/setup remove && ! pgrep -x 'hello|agent'");
    assert_eq!(machine.run(files), before);

    // Debian's packages are in no database of rpm.
    let rpm = "rpm --upgrade --force --nodeps /srv/dist/*.$(uname -m).rpm";
    machine.run(&format!("rm /etc/roadstead/agent.conf && {rpm} && {START} roadstead-controller"));
    assert_eq!(machine.run("ctl volume ls --quiet"), "orders");
    assert_eq!(code(format!("{INSTALL} /srv/dist")), Some(6));
    upgrade(&machine, rpm);
    machine.run("rpm --erase roadstead-agent roadstead-controller roadstead-ctl && ! pgrep -x 'hello|agent|controller'");
    machine.run("test ! -e /usr/bin/agent -a -d /var/lib/roadstead/agent/volumes/all/orders");
}
