//! A node that the cluster has removed comes back the way the guide says.

use crate::machine::Machine;

/// As in `docs/how-to/install.md`.
const JOIN: &str = r#"cat > /etc/roadstead/agent.conf <<END
AGENT_OPTIONS="--join 127.0.0.1:7443"
ROADSTEAD_JOIN_TOKEN=$(ctl cluster token)
END
systemctl restart roadstead-agent"#;

#[test]
fn a_removed_node_comes_back_with_a_new_token() {
    let machine = Machine::new();
    machine.run("apt-get install -y ./*.deb && systemctl enable --now roadstead-controller roadstead-agent");
    machine.run(
        "ctl context create here --bundle /var/lib/roadstead/controller/admin --controller 127.0.0.1:7443 \
         --agent /run/roadstead/agent.sock",
    );
    machine.run(JOIN);
    let ready = "ctl node ls | grep ready";
    machine.until(ready);
    machine.run("ctl run --detach --name mine roadstead/hello");
    let before = machine.run("ctl node ls --quiet");

    // The last manager can be removed only while it is down.
    machine.run("systemctl stop roadstead-agent");
    machine.until("ctl node ls | grep down");
    machine.run(&format!("ctl node rm --force {before} && systemctl start roadstead-agent"));
    let told = "journalctl --boot --unit roadstead-agent | grep 'needs --join and a new token'";
    machine.until(told);
    // The token that it came with would still do for another node.
    machine.run("journalctl --rotate --vacuum-time=1s && systemctl restart roadstead-agent");
    machine.until(told);
    assert_eq!(machine.run("ctl node ls --quiet"), "");

    machine.run(JOIN);
    machine.until(ready);
    assert_ne!(machine.run("ctl node ls --quiet"), before);
    assert!(machine.run("ctl ps").contains("mine"), "plain containers are the host's");
}
