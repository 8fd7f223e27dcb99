//! A large cluster: real controllers, and simulated agents on real sessions. It deploys stacks, updates them, loses a node
//! and the leader, and fails if any other node is ever down.
//!
//! `FLEET_NODES` (1000), `FLEET_TASKS` (50000), `FLEET_STACK_TASKS` (100) and `FLEET_CONTROLLERS` (3) set the size. Each
//! stack has a network of its own and services of five replicas.

mod agent;
mod stacks;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use itest::controllers::Controllers;
use itest::host::Lan;
use itest::wait;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use self::agent::{Agent, Cluster};

/// It only bounds a hang.
const TIMEOUT: Duration = Duration::from_secs(900);

fn size(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |text| text.parse().expect("a FLEET_ variable is a number"))
}

pub(crate) fn print(dir: &Path) {
    let nodes = size("FLEET_NODES", 1_000);
    let stack_tasks = size("FLEET_STACK_TASKS", 100);
    let stacks = size("FLEET_TASKS", 50_000) / stack_tasks;
    let tasks = stacks * stack_tasks;
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })
        .expect("a soft limit can be raised");
    std::fs::create_dir_all(dir).expect("the directory is writable");
    let lan = Lan::new();
    let hosts: Vec<_> =
        (0..size("FLEET_CONTROLLERS", 3)).map(|place| lan.host(&format!("c{place}"))).collect();
    let mut group = Controllers::start(&hosts, dir);
    let runtime =
        hosts[0].spawn(tokio::runtime::Runtime::new).join().expect("it returns").expect("threads start");
    let _entered = runtime.enter();
    let addresses = (0..hosts.len()).map(|place| group.address(place)).collect();
    let cluster = Arc::new(Cluster::new(dir, addresses, &group.ctl(&["cluster", "token"])));
    let deploy = |count, image| {
        let deploys = stacks::deploy(cluster.admin(), count, stack_tasks, image);
        runtime.block_on(runtime.spawn(deploys)).expect("the stacks are deployed");
    };

    println!("\n{} controllers, {nodes} simulated nodes, {tasks} tasks in {stacks} stacks", hosts.len());
    println!("{:<40} {:>9} {:>12} {:>12} {:>12}", "", "time", "leader's CPU", "memory", "peak");
    let mut agents = Vec::new();
    phase(&group, "all nodes join", 0, || {
        let join = |number| runtime.block_on(runtime.spawn(Agent::join(Arc::clone(&cluster), number)));
        agents.extend((0..nodes).map(|number| join(number).expect("the node joins")));
        wait_for("nodes are in session", nodes, || agents.iter().filter(|it| it.sessions() > 0).count());
    });
    phase(&group, "all stacks are deployed", 0, || {
        deploy(stacks, "fleet:1");
        wait_for("tasks run", tasks, || agents.iter().map(Agent::running).sum());
    });
    phase(&group, "idle", 0, || std::thread::sleep(Duration::from_secs(10)));
    phase(&group, "one stack is updated", 0, || deploy(1, "fleet:2"));
    if stacks >= 20 {
        phase(&group, &format!("{} stacks are updated", stacks / 10), 0, || deploy(stacks / 10, "fleet:3"));
    }
    phase(&group, "a node is lost, until its tasks run", 1, || {
        agents.pop();
        wait_for("tasks run", tasks, || agents.iter().map(Agent::running).sum());
    });
    if hosts.len() >= 3 {
        let before: Vec<_> = agents.iter().map(Agent::sessions).collect();
        group.kill(group.leader(), "KILL");
        phase(&group, "the leader is killed, until all resync", 1, || {
            let resynced =
                || agents.iter().zip(&before).filter(|(it, before)| it.sessions() > **before).count();
            wait_for("nodes are in session", agents.len(), resynced);
        });
    }
    println!("{} sessions in all", agents.iter().map(Agent::sessions).sum::<usize>());
}

fn wait_for(what: &str, wanted: usize, count: impl Fn() -> usize) {
    wait::closely(what, TIMEOUT, || match count() {
        count if count == wanted => Ok(()),
        count => Err(format!("{count} of {wanted}")),
    });
}

/// Prints what some work costs the controller that leads after it. By then, `lost` nodes have been switched off.
fn phase(group: &Controllers<'_>, name: &str, lost: usize, work: impl FnOnce()) {
    let cpu = |place| group.pid(place).map_or(Duration::ZERO, cpu_time);
    let before: Vec<_> = (0..size("FLEET_CONTROLLERS", 3)).map(cpu).collect();
    let began = Instant::now();
    work();
    let time = began.elapsed().as_secs_f64();
    let used: Vec<_> =
        before.iter().enumerate().map(|(place, before)| cpu(place).saturating_sub(*before)).collect();
    let leader = group.leader();
    let status = std::fs::read_to_string(format!("/proc/{}/status", group.pid(leader).expect("it runs")));
    let status = status.expect("it runs");
    let mib = |key| status.lines().find_map(|line| first_number(line.strip_prefix(key)?)).unwrap_or(0) / 1024;
    let used = used[leader].as_secs_f64();
    println!("{name:<40} {time:>7.1} s {used:>10.3} s {:>8} MiB {:>8} MiB", mib("VmRSS:"), mib("VmHWM:"));
    let down =
        group.ctl(&["events", "--cluster", "--since", "1h", "--filter", "event=down", "--output", "json"]);
    assert_eq!(down.lines().count(), lost, "nodes that were down: {down:.2000}");
}

fn cpu_time(pid: u32) -> Duration {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let times = threads
        .filter_map(|thread| first_number(&std::fs::read_to_string(thread.path().join("schedstat")).ok()?));
    Duration::from_nanos(times.sum())
}

fn first_number(text: &str) -> Option<u64> {
    text.split_whitespace().next()?.parse().ok()
}
