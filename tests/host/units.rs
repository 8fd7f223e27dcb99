//! What becomes of containers when somebody is at the units of a host, at its programs, or at its switch.

use itest::wait;

use crate::NEXT;
use crate::machine::Machine;

/// Process 1 of a container, and since when it runs.
fn process(machine: &Machine, container: &str) -> String {
    let pid = machine.run(&format!("ctl inspect --format '{{{{.State.Pid}}}}' {container}"));
    machine.run(&format!("cut -d ' ' -f 1,22 /proc/{pid}/stat"))
}

#[test]
fn containers_notice_nothing_but_the_removal_of_their_engine() {
    let machine = Machine::new();
    let clean = machine.run(LEFT);
    machine.run("apt-get install -y ./roadstead-agent_*.deb ./roadstead-ctl_*.deb");
    machine.run("! systemctl is-enabled --quiet roadstead-agent");
    says_why_it_cannot_run(&machine);
    machine.run("systemctl enable --now roadstead-agent");
    machine.run("ctl run --detach --name web --restart always --publish 8080:80 roadstead/hello");
    machine.run("ctl run --detach --name told --log-driver journald roadstead/hello");
    machine.until("journalctl --output cat CONTAINER_NAME=told | grep 'listening on'");
    machine.run("ctl rm --force told");
    let before = process(&machine, "web");
    for line in [
        "systemctl restart roadstead-agent",
        "systemctl stop roadstead-agent && curl -sS localhost:8080 && systemctl start roadstead-agent",
        "systemctl daemon-reload && systemctl daemon-reexec",
        "systemctl kill --signal=KILL --kill-whom=main roadstead-agent",
        "apt-get install -y ./new/roadstead-agent_*.deb ./new/roadstead-ctl_*.deb",
    ] {
        machine.run(line);
        machine.until("ctl ps | grep web");
        assert_eq!(process(&machine, "web"), before, "{line}");
        machine.run("curl -sS localhost:8080");
    }
    assert!(machine.run("dpkg-query --show roadstead-agent").ends_with(NEXT));

    // Whoever kills the keeper kills them; their policies bring them back.
    let pid = before.split(' ').next().expect("a number");
    machine.run("kill -KILL $(pgrep --full '[a]gent keeper')");
    machine.until(&format!("! kill -0 {pid}"));
    machine.until("curl -sS localhost:8080");
    assert_ne!(process(&machine, "web"), before);
    assert_eq!(machine.run("systemctl --failed --quiet"), "");

    machine.run("apt-get remove -y roadstead-agent");
    machine.run("! pgrep --full '[a]gent keeper'");
    machine.run("apt-get purge -y roadstead-agent");
    assert_eq!(machine.run(LEFT), clean);
}

/// The root file system of the machine is an overlay, on which none can be stacked.
fn says_why_it_cannot_run(machine: &Machine) {
    machine.run("cp -a /etc/roadstead/agent.conf . && echo 'AGENT_OPTIONS=\"--data-dir /opt/data\"' > /etc/roadstead/agent.conf");
    machine.run("! systemctl start roadstead-agent");
    let status = machine.run("systemctl status roadstead-agent || true");
    let why = status.lines().find(|line| line.trim_start().starts_with("Status:")).unwrap_or_default();
    assert!(why.contains("/opt/data (overlay") && why.contains("--data-dir"), "{status}");
    assert!(status.contains("status=11"), "it does not try again and again: {status}");
    machine.run("mv agent.conf /etc/roadstead/ && rm -r /opt/data");
}

/// What the engine leaves on a host.
const LEFT: &str = "ls /var/lib/roadstead /run/roadstead /etc/roadstead 2>/dev/null; nft list ruleset; ip -brief link; \
                    find /sys/fs/cgroup -path '*roadstead*'; findmnt --list --noheadings --output TARGET | grep roadstead/; \
                    systemctl list-units --all --plain --no-legend 'roadstead*'";

#[test]
fn a_host_that_goes_down_asks_its_containers_first() {
    let machine = Machine::new();
    machine.run("apt-get install -y ./roadstead-agent_*.deb ./roadstead-ctl_*.deb");
    machine.run("systemctl enable --now roadstead-agent && ctl image load --quiet --input /srv/postgres.tar");
    let with = |name: &str, options: &str, on_signal: &str| {
        let script = format!("trap '{on_signal}' USR1; echo ready; while :; do sleep 0.1; done");
        machine.run(&format!(
            "ctl run --detach --name {name} --stop-signal USR1 {options} --volume said:/said postgres:15 bash -c \"{script}\""
        ));
        machine.until(&format!("ctl logs {name} | grep ready"));
    };
    // Each waits for the other, so they are stopped side by side or never.
    let after = |file: &str| format!("until [ -e /said/{file} ]; do sleep 0.1; done");
    let patient = format!(": >/said/asked; {}; sleep 6; echo patient >>/said/so; exit 0", after("so"));
    with("patient", "--stop-timeout 3600", &patient);
    let quick = format!("{}; echo quick >>/said/so; exit 0", after("asked"));
    with("quick", "--stop-timeout 3600 --restart always", &quick);
    with("deaf", "--stop-timeout 1", ":");
    // Nobody may be there to ask them.
    machine.run("systemctl stop roadstead-agent");
    let machine = machine.reboot();
    assert_eq!(machine.run("ctl run --rm --volume said:/said postgres:15 cat /said/so"), "quick\npatient");
    wait::until("the one with a policy is back, the others are not", wait::SOON, || {
        let running = machine.run("ctl ps --format '{{.Names}}'");
        if running == "quick" { Ok(()) } else { Err(running) }
    });
    assert_eq!(machine.run("ctl inspect --format '{{.State.ExitCode}}' patient deaf"), "0\n137");
}
