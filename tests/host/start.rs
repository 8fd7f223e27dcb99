//! `docs/start/README.md`, word for word, on two fresh hosts and a laptop.

use std::fs;

use itest::host::Lan;
use itest::packages::root;
use itest::registry::Registry;

use crate::machine::Machine;
use crate::outside::Internet;
use crate::transcript;

const MAX_COMMANDS: usize = 12;
const MIRROR: &str = r#"[registry."docker.io"]
mirrors = ["192.0.2.1:5000"]
[registry."192.0.2.1:5000"]
insecure = "http"
"#;

#[test]
fn two_empty_servers_get_an_application_with_https_a_backup_and_a_restore() {
    let lan = Lan::new();
    let internet = Internet::start(&lan);
    let dir = internet.dir();
    let hub = Registry::start_at(&internet.host, dir, "192.0.2.1:5000");
    hub.push("library/busybox", "latest", &itest::image::busybox(&["sh"]));
    let [one, two, laptop] = Machine::with_ssh(&lan, ["one", "two", "laptop"]);
    laptop.run("echo 192.0.2.11 one >> /etc/hosts && echo 'StrictHostKeyChecking accept-new' > .ssh/config");
    let key = laptop.run("ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519 && cat .ssh/id_ed25519.pub");
    one.run(&format!("echo '{key}' > .ssh/authorized_keys"));
    for machine in [&one, &two, &laptop] {
        internet.introduce_to(machine);
        machine.run("echo 192.0.2.12 visits.example.com >> /etc/hosts");
        machine.run(&format!("mkdir /etc/roadstead && echo '{MIRROR}' > /etc/roadstead/registries.toml"));
    }

    let page = fs::read_to_string(root().join("docs/start/README.md")).expect("the page");
    let mut commands = 0;
    let mut visits = Vec::new();
    let mut parts = page.split("```");
    while let Some(prose) = parts.next() {
        let quoted: Vec<&str> = prose.split('`').skip(1).step_by(2).collect();
        for shown in quoted.iter().filter(|text| text.starts_with("visit ")) {
            assert_eq!(laptop.until("curl -fsS https://visits.example.com"), *shown);
            visits.push(*shown);
        }
        match parts.next().and_then(|block| block.split_once('\n')) {
            Some(("console", block)) => {
                for step in transcript::steps(block) {
                    step.run(match step.host {
                        "one" => &one,
                        "two" => &two,
                        _ => &laptop,
                    });
                    commands += 1;
                }
            }
            Some((_, content)) => {
                let file = dir.join(quoted.last().expect("the text before a file names it"));
                fs::write(&file, content).expect("the test's directory is writable");
                laptop.copy(&file, "/root");
            }
            None => {}
        }
    }
    assert!(commands <= MAX_COMMANDS, "{commands} commands");
    assert_eq!(visits, ["visit 1", "visit 2", "visit 2"]);
    assert_eq!(one.run("curl -fsS --connect-to ::192.0.2.11: https://visits.example.com"), "visit 3");

    assert!(two.run("roadstead --help").contains("Usage: roadstead"));
    two.run("roadstead-agent -V && roadstead-controller -V && agent -V && controller -V && ctl -V");
    two.run(". /usr/local/share/bash-completion/completions/roadstead && complete -p roadstead");
    if itest::suite::is_stress() {
        one.copy(&dir.join("dist"), "/root");
        the_only_manager_is_upgraded_with_autolock(&one);
    }
}

/// A replaced program counts as an unfinished upgrade, so the same release is installed again.
fn the_only_manager_is_upgraded_with_autolock(one: &Machine) {
    one.run("ctl cluster update --autolock > key && cp /usr/local/bin/agent . && mv agent /usr/local/bin");
    one.run("systemd-run sh -c 'until ctl cluster unlock < /root/key; do sleep 1; done'");
    let said = one.run("ctl cluster upgrade --packages dist --monitor 8s 2>&1");
    assert!(
        said.contains("state, images and volumes") && said.ends_with("the upgrade is complete"),
        "{said}"
    );
    assert_eq!(one.run("curl -fsS https://visits.example.com"), "visit 4");
}
