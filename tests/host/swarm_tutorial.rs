//! The commands of Docker's tutorial for Swarm, on three servers with our packages. A fourth host stands in for the internet:
//! it is gateway, DNS server, `docker.com` and a mirror of Docker Hub, whose images are made of busybox.

use std::process::{Child, Stdio};

use itest::host::{Host, Lan};
use itest::registry::Registry;
use itest::{image, programs};

use crate::machine::Machine;

const GATEWAY: &str = "192.168.99.1";

/// A DNS server that knows `docker.com`, until it is dropped.
struct Dns(Child);

impl Dns {
    fn start(host: &Host) -> Self {
        programs::need("dnsmasq", "dnsmasq-base");
        let mut command = host.command("dnsmasq");
        command.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/com/"]);
        command.arg(format!("--host-record=docker.com,{GATEWAY}"));
        Self(command.stderr(Stdio::null()).spawn().expect("nsenter starts"))
    }
}

impl Drop for Dns {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn server(lan: &Lan, name: &str, address: &str) -> Machine {
    let machine = Machine::new();
    machine.plug_into(lan, address);
    machine.install_docker_client();
    machine.run(&format!(
        "hostname {name} && ip route add default via {GATEWAY} && \
         rm -f /etc/resolv.conf && echo nameserver {GATEWAY} > /etc/resolv.conf && \
         apt-get install -y ./roadstead-agent_*.deb"
    ));
    let registries = format!(
        "[registry.\"docker.io\"]\nmirrors = [\"{GATEWAY}:5000\"]\n[registry.\"{GATEWAY}:5000\"]\ninsecure = \"http\""
    );
    machine.run(&format!("echo '{registries}' > /etc/roadstead/registries.toml"));
    machine.run("systemctl enable --now roadstead-agent");
    machine
}

/// Runs a line, whose output must contain each of `texts`, however its columns are spaced.
#[track_caller]
fn prints(machine: &Machine, line: &str, texts: &[&str]) {
    let output = machine.run(line);
    let words = output.split_whitespace().collect::<Vec<_>>().join(" ");
    for text in texts {
        assert!(words.contains(text), "{line} should print {text:?}:\n{output}");
    }
}

#[test]
fn every_command_of_the_tutorial_works() {
    let lan = Lan::new();
    let dir = tempfile::tempdir().expect("a temporary directory");
    let internet = lan.host("internet");
    programs::succeed(internet.command("ip").args([
        "address",
        "add",
        &format!("{GATEWAY}/24"),
        "dev",
        "eth0",
    ]));
    let _dns = Dns::start(&internet);
    let registry = Registry::start_at(&internet, dir.path(), &format!("{GATEWAY}:5000"));
    registry.push("library/alpine", "latest", &image::busybox(&["sh"]));
    for tag in ["7.4.0", "7.4.1"] {
        let idle = image::busybox(&["sh", "-c", "trap exit TERM; sleep 999 & wait", tag]);
        registry.push("library/redis", tag, &idle);
    }
    let servers =
        [("manager1", "192.168.99.100"), ("worker1", "192.168.99.101"), ("worker2", "192.168.99.102")]
            .map(|(name, address)| server(&lan, name, address));

    create_the_swarm(&servers);
    scale_and_remove_a_service(&servers);
    update_a_service_and_drain_a_node(&servers[0]);
}

fn create_the_swarm([manager, first, second]: &[Machine; 3]) {
    let joined = ["This node joined a swarm as a worker."];
    let join = manager.run("docker swarm init --advertise-addr 192.168.99.100 | grep 'swarm join --token'");
    prints(manager, "docker info", &["Swarm: active", "Is Manager: true", "Managers: 1 Nodes: 1"]);
    prints(manager, "docker node ls", &["* manager1 Ready Active Leader"]);
    prints(first, &join, &joined);
    prints(second, &manager.run("docker swarm join-token worker | grep 'swarm join --token'"), &joined);
    prints(manager, "docker node ls", &["worker1 Ready Active", "worker2 Ready Active"]);
}

fn scale_and_remove_a_service(servers: &[Machine; 3]) {
    let manager = &servers[0];
    manager.run("docker service create --replicas 1 --name helloworld alpine ping docker.com");
    prints(manager, "docker service ls", &["helloworld replicated 1/1 alpine:latest"]);
    prints(manager, "docker service inspect --pretty helloworld", &["Replicas: 1", "Args: ping docker.com"]);
    prints(manager, "docker service inspect helloworld", &[r#""Name": "helloworld""#]);
    prints(manager, "docker service ps helloworld", &["helloworld.1 alpine:latest", "Running Running"]);
    prints(manager, "docker service logs helloworld", &[&format!("64 bytes from {GATEWAY}")]);

    prints(manager, "docker service scale helloworld=5", &["helloworld scaled to 5"]);
    prints(manager, "docker service ps helloworld", &["helloworld.5", "manager1", "worker1", "worker2"]);
    for server in servers {
        prints(server, "docker ps", &[r#"alpine:latest "ping docker.com""#, "helloworld."]);
    }

    prints(manager, "docker service rm helloworld", &["helloworld"]);
    prints(manager, "! docker service inspect helloworld 2>&1", &["no such service: helloworld"]);
    for server in servers {
        server.until("! docker ps | grep helloworld");
    }
}

fn update_a_service_and_drain_a_node(manager: &Machine) {
    let inspect = "docker service inspect --pretty redis";
    manager.run("docker service create --replicas 3 --name redis --update-delay 10s redis:7.4.0");
    prints(manager, inspect, &["Replicas: 3", "Parallelism: 1 Delay: 10s", "Image: redis:7.4.0"]);
    manager.run("docker service update --image redis:7.4.1 redis");
    prints(manager, inspect, &["Image: redis:7.4.1"]);
    manager.run("docker service update redis");
    prints(manager, "docker service ps redis", &["redis.3 redis:7.4.1", r"\_ redis.3 redis:7.4.0"]);

    prints(manager, "docker node update --availability drain worker1", &["worker1"]);
    // A message may stand between the two, such as that the machine's disk is filling up.
    prints(manager, "docker node inspect --pretty worker1", &["State: Ready", "Availability: Drain"]);
    manager.until("docker service ps redis | grep -v worker1 | grep -c 'Running  *Running' | grep -x 3");
    prints(manager, "docker node update --availability active worker1", &["worker1"]);
    prints(manager, "docker node inspect --pretty worker1", &["State: Ready", "Availability: Active"]);
}
