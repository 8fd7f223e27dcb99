//! Swarm's first commands on servers that have only the agent's package, and what becomes of a manager's controller.

use crate::machine::Machine;

/// The user and the process ID of the controller.
const CONTROLLER: &str = "ps --no-headers -C controller -o user:32,pid";

#[test]
fn a_manager_keeps_its_controller_through_restarts_upgrades_and_reboots() {
    let [manager, worker] = [Machine::new(), Machine::new()];
    Machine::connect([(&manager, "192.0.2.1"), (&worker, "192.0.2.2")]);
    for machine in [&manager, &worker] {
        machine.install_docker_client();
        machine.run("apt-get install -y ./roadstead-agent_*.deb ./roadstead-ctl_*.deb");
        machine.run("systemctl enable --now roadstead-agent");
    }
    let join = manager.run("docker swarm init | grep 'docker swarm join --token'");
    assert_eq!(worker.run(&join), "This node joined a swarm as a worker.");
    assert_eq!(manager.run("ctl node ls --quiet | wc -l"), "2", "ctl needs no context there");
    manager.run("docker service create --detach --name web --mode global --publish 8080:80 roadstead/hello");
    worker.until("curl -sS localhost:8080");

    let first = manager.run(CONTROLLER);
    assert!(first.starts_with("roadstead-manager "), "{first}");
    manager.run("systemctl restart roadstead-agent && docker service ls");
    assert_eq!(manager.run(CONTROLLER), first);
    manager.run("apt-get install -y ./new/roadstead-agent_*.deb");
    manager.until(&format!("{CONTROLLER} | grep -vx '{first}' && docker service ls"));

    let other = worker.run("docker info --format '{{.Swarm.NodeID}}'");
    manager.run(&format!("docker node promote {other}"));
    assert!(worker.run(CONTROLLER).starts_with("roadstead-manager "));
    worker.run("docker swarm leave --force");
    let manager = manager.reboot();
    manager.until("docker service ls | grep 1/1");
    manager.run("apt-get remove -y roadstead-agent");
    manager.run(&format!("! {CONTROLLER}"));
}
