//! `docker swarm`, `docker node promote` and `ctl cluster` on agents that start alone.

use std::path::{Path, PathBuf};
use std::time::Duration;

use itest::host::{Host, Lan};
use itest::processes::{kill, processes_of};
use itest::programs;
use itest::solo::Solo;
use itest::wait::{self, SOON};

use super::{client, words};
use crate::{Docker, scratch};

const STATE: &str = "info --format {{.Swarm.LocalNodeState}},{{.Swarm.ControlAvailable}},{{.Swarm.Error}}";
const WORKER: &str = "This node is not a swarm manager. Worker nodes can't";

struct Machine<'h> {
    agent: Solo<'h>,
    docker: Docker,
    read_only: Docker,
}

impl<'h> Machine<'h> {
    fn start(host: &'h Host, directory: &Path, name: &str) -> Self {
        let root = directory.join(name);
        let socket = root.join("docker.sock");
        let read_only = root.join("read.sock");
        let flags = format!(
            "--name {name} --docker-socket {} --docker-socket {},scope=read",
            socket.display(),
            read_only.display()
        );
        let agent = Solo::start_with(host, &root, &words(&flags));
        Self { agent, docker: client(&socket), read_only: client(&read_only) }
    }

    fn controller_data(&self) -> PathBuf {
        self.agent.root().join("data/agent/swarm/controller")
    }

    fn controller(&self) -> Option<u32> {
        let all = processes_of(self.agent.root());
        all.into_iter().find(|(_, line)| line[0].ends_with("/controller")).map(|(pid, _)| pid)
    }

    /// Kills the agent and its controller, as a power cut would.
    fn crash(&mut self) {
        self.agent.kill_agent();
        kill(self.controller().expect("it is a manager"), "KILL");
    }

    #[track_caller]
    fn awaits(&self, line: &str, expected: &str) {
        wait::until(&format!("{line} prints {expected:?}"), SOON, || {
            match self.docker.follow(&words(line)) {
                (true, said) if said.trim() == expected => Ok(()),
                (_, said) => Err(said),
            }
        });
    }

    #[track_caller]
    fn awaits_no_controller(&self) {
        wait::until("the controller and its keys are gone", SOON, || {
            match (self.controller(), self.controller_data().exists()) {
                (None, false) => Ok(()),
                left => Err(format!("{left:?}")),
            }
        });
    }

    /// Runs `docker swarm unlock` with this key, and answers what it said.
    fn unlock(&self, key: &str) -> String {
        let mut command = std::process::Command::new(&self.docker.program);
        command.args(["-H", &self.docker.host, "swarm", "unlock"]).env("DOCKER_CONFIG", &self.docker.config);
        programs::said(&programs::output_of(&mut command, format!("{key}\n").as_bytes()))
    }
}

/// The command that `init` and `join-token` print for pasting, without `docker`.
#[track_caller]
fn join_line(said: &str) -> String {
    let line = said.lines().find_map(|line| line.trim().strip_prefix("docker swarm join --token SWMTKN-1-"));
    format!("swarm join --token SWMTKN-1-{}", line.unwrap_or_else(|| panic!("no command to join in: {said}")))
}

#[test]
fn three_hosts_form_a_swarm_and_change_their_managers() {
    let lan = Lan::new();
    let hosts = ["one", "two", "three"].map(|name| lan.host(name));
    let dir = scratch();
    let mut one = Machine::start(&hosts[0], dir.path(), "one");
    let mut two = Machine::start(&hosts[1], dir.path(), "two");
    let three = Machine::start(&hosts[2], dir.path(), "three");
    let roles = "node ls --format {{.Hostname}}:{{.Status}}:{{.Availability}}";
    let managers = "node ls --filter role=manager --format {{.Hostname}}";

    let as_worker = join_line(&one.docker.line("swarm init --advertise-addr 192.0.2.1"));
    assert!(as_worker.ends_with(" 192.0.2.1:2377"), "{as_worker}");
    two.docker.until("joined a swarm as a worker", &words(&as_worker));
    two.docker.refuses(&as_worker, "This node is already part of a swarm.");
    two.awaits(STATE, "active,false,");
    for line in ["node ls", "swarm join-token manager", "node promote two", "swarm update --autolock"] {
        two.docker.refuses(line, WORKER);
    }
    for line in ["swarm leave --force", "swarm unlock-key", "swarm join-token --rotate worker"] {
        one.read_only.refuses(line, "read-only");
    }
    assert_eq!(one.read_only.line("swarm join-token --quiet manager"), "");

    // A join that fails leaves nothing, here or there.
    one.docker.line("swarm join-token --rotate worker");
    three.docker.refuses(&as_worker, "A valid join token is necessary");
    let as_manager = join_line(&one.docker.line("swarm join-token manager"));
    let taken = hosts[2].listen("0.0.0.0:2377");
    three.docker.refuses(&as_manager, "cannot listen on 0.0.0.0:2377");
    drop(taken);
    assert_eq!(three.docker.line(STATE), "inactive,false,");
    three.docker.until("joined a swarm as a manager", &words(&format!("{as_manager} --availability pause")));
    assert_eq!(three.docker.line(roles), "one:Ready:Active\nthree:Ready:Pause\ntwo:Ready:Active");

    let create =
        "service create -d --name web --replicas 2 -p 8080:80 --mount src=data,dst=/data roadstead/hello";
    one.docker.line(create);
    one.awaits("service ls --format {{.Replicas}}", "2/2");
    wait::until("the service answers on a node without a task", SOON, || {
        let answer = programs::output(hosts[2].command("curl").args(["-sSm2", "192.0.2.3:8080"]));
        if answer.status.success() { Ok(()) } else { Err(programs::said(&answer)) }
    });

    // The first manager is lost, and comes back by itself.
    one.docker.line("node promote two");
    assert_eq!(two.docker.line(managers), "one\nthree\ntwo");
    one.crash();
    two.awaits("node inspect --format {{.Status.State}} one", "down");
    one.agent.start_again();
    one.awaits("node inspect --format {{.Status.State}} self", "ready");
    let before = two.controller();
    two.agent.kill_agent();
    two.agent.start_again();
    two.awaits(STATE, "active,true,");
    assert_eq!(two.controller(), before, "the controller outlives its agent");

    one.docker.refuses("swarm leave", "participating as a manager");
    two.docker.line("node demote one");
    one.docker.refuses("node ls", WORKER);
    one.awaits_no_controller();
    one.docker.line("swarm leave");
    assert_eq!(one.docker.line("ps -aq"), "");
    assert_eq!(one.docker.line("volume ls -q"), "data");

    // One of two managers leaves by force, and the other keeps a quorum.
    three.docker.line("swarm leave --force");
    two.awaits(managers, "two");
    two.docker.refuses("node demote two", "last manager");

    // One of two is lost for good.
    one.docker.line(&join_line(&two.docker.line("swarm join-token manager")));
    one.crash();
    two.docker.line("swarm init --force-new-cluster");
    assert_eq!(two.docker.line(managers), "two");
    two.awaits("service ls --format {{.Replicas}}", "2/2");
    one.agent.start_again();
    one.awaits_no_controller();
    one.awaits(STATE, "active,false,");
}

#[test]
fn a_manager_that_leaves_by_force_while_another_is_slow_gives_up_its_vote() {
    let lan = Lan::new();
    let hosts = ["one", "two", "three"].map(|name| lan.host(name));
    let dir = scratch();
    let one = Machine::start(&hosts[0], dir.path(), "one");
    let two = Machine::start(&hosts[1], dir.path(), "two");
    let three = Machine::start(&hosts[2], dir.path(), "three");

    one.docker.line("swarm init --advertise-addr 192.0.2.1");
    let as_manager = join_line(&one.docker.line("swarm join-token manager"));
    two.docker.line(&as_manager);
    three.docker.line(&as_manager);

    // The leader refuses to demote the second manager for as long as the third is silent.
    let slow = three.controller().expect("it is a manager");
    kill(slow, "STOP");
    one.awaits("node inspect --format {{.ManagerStatus.Reachability}} three", "unreachable");
    std::thread::scope(|threads| {
        threads.spawn(|| two.docker.line("swarm leave --force"));
        std::thread::sleep(Duration::from_secs(2));
        kill(slow, "CONT");
    });

    assert_eq!(one.docker.line("node ls --filter role=manager --format {{.Hostname}}"), "one\nthree");
}

#[test]
fn one_host_creates_locks_and_leaves_swarms() {
    let host = Host::new("swinit");
    let dir = scratch();
    let mut one = Machine::start(&host, dir.path(), "one");
    one.docker.refuses("swarm leave", "This node is not part of a swarm");
    one.docker.refuses("swarm init --advertise-addr eth9", "advertise address must be");
    one.docker.refuses(
        "swarm init --default-addr-pool-mask-length 31 --default-addr-pool 10.9.0.0/16",
        "subnet_size",
    );
    one.docker.refuses("swarm join --token none 127.0.0.1:9", "invalid join token");
    assert_eq!(one.docker.line(STATE), "inactive,false,");
    one.awaits_no_controller();

    let init = "swarm init --autolock --default-addr-pool 10.9.0.0/16 --default-addr-pool-mask-length 26 --data-path-port 4242";
    one.docker.until("SWMKEY-1-", &words(init));
    one.docker.line("network create -d overlay back");
    let subnet = one.docker.json(&["network", "inspect", "back"])[0]["IPAM"]["Config"][0]["Subnet"].clone();
    assert_eq!(subnet, "10.9.128.0/26");
    one.docker.line("swarm update --task-history-limit 2 --dispatcher-heartbeat 5s --cert-expiry 48h");
    let fields = "Spec.Orchestration.TaskHistoryRetentionLimit Spec.Dispatcher.HeartbeatPeriod Spec.CAConfig.NodeCertExpiry DataPathPort";
    let format = fields
        .split(' ')
        .map(|field| format!("{{{{.Swarm.Cluster.{field}}}}},"))
        .collect::<Vec<_>>()
        .concat();
    one.awaits(&format!("info --format {format}"), "2,5s,48h0m0s,4242,");

    let old = one.docker.line("swarm unlock-key --quiet");
    let key = one.docker.line("swarm unlock-key --quiet --rotate");
    wait::until(
        "the controller has locked its keys with the new key",
        SOON,
        || match std::fs::read_to_string(one.controller_data().join("ca/lock")).unwrap_or_default().trim() {
            "2" => Ok(()),
            changes => Err(changes.to_owned()),
        },
    );
    one.crash();
    one.agent.start_again();
    one.awaits("info --format {{.Swarm.LocalNodeState}}", "locked");
    one.docker.refuses("service ls", "Swarm is encrypted and needs to be unlocked");
    assert!(one.unlock(&old).contains("invalid key"));
    assert!(!one.unlock(&key).contains("Error"));
    one.awaits(STATE, "active,true,");
    one.docker.refuses("swarm leave", "Removing the last manager erases");
    one.docker.line("swarm leave --force");
    assert!(!one.docker.line("network ls").contains("overlay"));

    let node = one.agent.ctl(&words("cluster init"));
    assert_eq!(one.agent.json(&words("node ls"))[0]["id"], node.trim());
    assert_eq!(one.docker.line("node ls -q"), node.trim());
    one.agent.ctl(&words("cluster leave --force"));
    one.awaits_no_controller();
}

#[test]
fn ctl_joins_and_leaves_a_cluster_and_a_node_that_leaves_gives_up_the_floating_address() {
    let lan = Lan::new();
    let hosts = ["one", "two"].map(|name| lan.host(name));
    let dir = scratch();
    let one = Machine::start(&hosts[0], dir.path(), "one");
    let two = Machine::start(&hosts[1], dir.path(), "two");
    let has_address = |host: &Host| {
        let addresses = programs::succeed(host.command("ip").args(["-brief", "address"]));
        if addresses.contains("192.0.2.100/32") { Ok(()) } else { Err(addresses) }
    };

    one.agent.ctl(&words("cluster init --advertise 192.0.2.1"));
    let token = one.agent.ctl(&words("cluster token"));
    two.agent.ctl(&["cluster", "join", "--token", token.trim(), "192.0.2.1:7443"]);
    one.awaits("node ls --format {{.Hostname}}:{{.Status}}", "one:Ready\ntwo:Ready");

    one.agent.ctl(&words("node drain one"));
    one.agent.ctl(&words("service create --name shop --route shop.test=80,tls=off roadstead/hello"));
    one.agent.ctl(&words("cluster update --floating-address 192.0.2.100"));
    wait::until("the worker has the address", SOON, || has_address(&hosts[1]));
    two.agent.ctl(&words("cluster leave"));
    assert!(has_address(&hosts[1]).is_err());
    wait::until("the manager has the address", SOON, || has_address(&hosts[0]));
}
