//! How large a cluster one leader bears: entries, time and memory, from nothing to a million tasks. Agents are played by
//! reports alone. `cargo run --release -p controller-core --example scale [NODES TASKS]`

use std::collections::BTreeMap;
use std::io::Write;
use std::process::Command;
use std::time::Duration;

use controller_core::control::HEARTBEAT;
use controller_core::object::cluster::LEASE;
use controller_core::{
    Command as Change, ContainerSpec, Control, INGRESS, Ids, ImageSource, Input, NetworkSpec,
    NodeDescription, NodeId, NodeStatus, Resources, Role, ServiceSpec, State, Subnet, TaskState, TaskStatus,
    Timestamp, apply,
};

/// Tasks of one service.
const REPLICAS: u32 = 10_000;
/// Nodes and tasks.
const SIZES: [(u32, u32); 4] = [(1_000, 10_000), (1_000, 100_000), (10_000, 100_000), (10_000, 1_000_000)];
/// One turn of the clock.
const TURN: Duration = Duration::from_millis(100);

struct Cluster {
    state: State,
    control: Control,
    ids: Ids,
    now: Timestamp,
    entries: usize,
}

impl Cluster {
    fn new(nodes: usize) -> Self {
        let state = State::new();
        let control = Control::new();
        let now = Timestamp(1_000_000);
        let mut cluster = Self { state, control, ids: Ids::new(1), now, entries: 0 };
        let cluster_id = cluster.ids.cluster();
        let hash = "t".to_owned();
        let at = now;
        cluster.apply(&Change::Bootstrap { cluster_id, root_der: vec![1], at });
        let pools = "10.0.0.0/8".parse::<Subnet>().into_iter().map(Into::into).collect();
        let spec = NetworkSpec { name: INGRESS.into(), pools, ..NetworkSpec::default() };
        let id = cluster.ids.network();
        cluster.apply(&Change::CreateNetwork { id, spec, at });
        let expires = Timestamp(u64::MAX);
        cluster.apply(&Change::CreateToken { hash: hash.clone(), role: Role::Agent, expires, at });
        let capacity = Resources { nano_cpus: 64_000_000_000, memory_bytes: 256 << 30, pids: 0 };
        for number in 0..nodes {
            let id = cluster.ids.node();
            let name = format!("n{number}");
            let token_hash = hash.clone();
            cluster.apply(&Change::AdmitNode { id, name, token_hash, at });
            let description = NodeDescription { capacity, os: "linux".into(), ..NodeDescription::default() };
            cluster.apply(&Change::RegisterNode { id, description, at });
        }
        cluster.input(Input::BecameLeader);
        cluster
    }

    fn apply(&mut self, command: &Change) {
        apply(&mut self.state, command);
    }

    /// One input, and what follows from it, until nothing does.
    fn input(&mut self, input: Input) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            for command in self.control.step(&self.state, input, self.now, &mut self.ids) {
                self.entries += 1;
                self.apply(&command);
                inputs.push(Input::Changed);
            }
        }
    }

    fn create(&mut self, tasks: u32) {
        for number in 0..tasks.div_ceil(REPLICAS) {
            let replicas = REPLICAS.min(tasks - number * REPLICAS);
            let reservations = Resources { memory_bytes: 64 << 20, ..Resources::default() };
            let container = ContainerSpec { image: "web:1".into(), reservations, ..ContainerSpec::default() };
            let spec =
                ServiceSpec { name: format!("s{number}"), replicas, container, ..ServiceSpec::default() };
            let id = self.ids.service();
            let source = ImageSource::default();
            let at = self.now;
            self.apply(&Change::CreateService { id, spec, source, trace: None, at });
        }
        self.input(Input::Changed);
    }

    /// Every agent that is up says at once that what it has runs; all that comes while one entry is under way is the next.
    fn report(&mut self) {
        let nodes: Vec<NodeId> =
            self.state.nodes().filter(|node| node.is_ready()).map(|node| node.id).collect();
        let mut waiting = Vec::new();
        for node in nodes {
            let new = self.state.tasks_on_node(&node).filter(|task| task.state < TaskState::Running);
            let statuses: Vec<TaskStatus> = new.map(|task| running(task.id)).collect();
            if !statuses.is_empty() {
                let input = Input::Report { node, statuses };
                waiting.extend(self.control.step(&self.state, input, self.now, &mut self.ids));
            }
        }
        for command in waiting {
            self.entries += 1;
            self.apply(&command);
        }
        self.input(Input::Changed);
    }

    /// Time passes; all nodes but these are heard of.
    fn pass(&mut self, time: Duration, lost: &BTreeMap<NodeId, ()>) {
        let end = self.now.plus(time);
        let nodes: Vec<NodeId> = self.state.nodes().map(|node| node.id).collect();
        let mut beat = self.now;
        while self.now < end {
            if self.now >= beat {
                beat = self.now.plus(HEARTBEAT);
                for node in nodes.iter().filter(|node| !lost.contains_key(node)) {
                    self.input(Input::Heartbeat { node: *node });
                }
            }
            self.now = self.now.plus(TURN);
            self.input(Input::Tick);
        }
    }

    fn running(&self) -> usize {
        self.state.tasks().filter(|task| task.takes_connections() && !self.state.is_lost(task)).count()
    }
}

fn running(task: controller_core::TaskId) -> TaskStatus {
    TaskStatus { pid: 7, ..TaskStatus::plain(task, TaskState::Running) }
}

/// Kilobytes of memory that this process holds.
fn memory() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.trim().trim_end_matches(" kB").parse().ok()).unwrap_or(0)
}

/// How long this process has had a processor: others may be busy on this machine.
fn busy() -> Duration {
    let times = std::fs::read_to_string("/proc/self/schedstat").unwrap_or_default();
    Duration::from_nanos(times.split(' ').next().and_then(|time| time.parse().ok()).unwrap_or(0))
}

fn say(line: &str) {
    // Nobody is left to read it when this fails.
    let _ = writeln!(std::io::stdout(), "{line}");
}

fn measure(nodes: usize, tasks: u32) {
    let empty = memory();
    let mut cluster = Cluster::new(nodes);
    let with_nodes = memory();
    let begun = busy();
    let entries = cluster.entries;
    cluster.create(tasks);
    let placed = busy() - begun;
    cluster.report();
    let up = busy() - begun;
    let up_entries = cluster.entries - entries;
    assert_eq!(cluster.running(), usize::try_from(tasks).unwrap_or(0), "everything runs");
    let full = memory();
    let lost = cluster.state.nodes().step_by(10).map(|node| (node.id, ())).collect();
    let begun = busy();
    let entries = cluster.entries;
    cluster.pass(LEASE + 3 * HEARTBEAT, &lost);
    cluster.pass(3 * HEARTBEAT, &lost);
    cluster.report();
    let healed = busy() - begun;
    let heal_entries = cluster.entries - entries;
    let down = cluster.state.nodes().filter(|node| node.status == NodeStatus::Down).count();
    assert_eq!((down, cluster.running()), (lost.len(), usize::try_from(tasks).unwrap_or(0)), "healed");
    let rate = f64::from(tasks) / placed.as_secs_f64();
    say(&format!(
        "{nodes:>6} {tasks:>8} | {up_entries:>7} {:>7.2} s {rate:>8.0}/s | {heal_entries:>7} {:>7.2} s | {:>6} B {:>6} B",
        up.as_secs_f64(),
        healed.as_secs_f64(),
        (with_nodes - empty) * 1024 / nodes,
        (full - with_nodes) * 1024 / usize::try_from(tasks).unwrap_or(1),
    ));
}

fn main() {
    let words: Vec<u32> = std::env::args().skip(1).filter_map(|word| word.parse().ok()).collect();
    match words[..] {
        [nodes, tasks] => measure(usize::try_from(nodes).unwrap_or(1), tasks),
        _ => {
            say("                | nothing to all running        | a tenth lost       | memory per");
            say(" nodes    tasks | entries    busy      placed | entries    busy | node     task");
            for (nodes, tasks) in SIZES {
                // In a process of its own: memory that the one before gave back would not be counted.
                let again = std::env::current_exe()
                    .and_then(|own| Command::new(own).args([nodes.to_string(), tasks.to_string()]).status());
                assert!(again.is_ok_and(|status| status.success()), "{nodes} nodes, {tasks} tasks");
            }
        }
    }
}
