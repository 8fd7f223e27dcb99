//! A cluster that is given a large stack at once, while clients of a service beside it go on asking.

mod bystander;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use crate::cluster::Cluster;
use crate::host::Host;
use crate::node::Node;
use crate::{processes, wait};

pub use self::bystander::{Bystander, Slowest};

const REPLICAS: usize = 5;
/// Updating 5,000 tasks on one kernel takes minutes.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// A cluster with the product's defaults, and the service that a [`Bystander`] asks.
#[derive(Debug)]
pub struct Burst<'h> {
    /// It has one controller.
    pub cluster: Cluster<'h>,
    keepers: Vec<u32>,
}

impl<'h> Burst<'h> {
    /// Starts a node on each host, with their data below `root`.
    pub fn start(hosts: &'h [Host], root: &Path) -> Self {
        let cluster = Cluster::builder(hosts, root).network_pool().loses_nodes().start();
        let programs = cluster.nodes.iter().flat_map(|node| processes::processes_of(&root.join(&node.name)));
        let keepers = programs.filter(|(_, line)| line.iter().any(|word| word == "keeper"));
        let keepers = keepers.map(|(pid, _)| pid).collect();
        bystander::create_service(&cluster.controllers);
        Self { cluster, keepers }
    }

    /// The processes of the agents and their keepers.
    pub fn daemons(&self) -> Vec<u32> {
        self.cluster.nodes.iter().map(Node::pid).chain(self.keepers.iter().copied()).collect()
    }

    /// The first processes of all containers. Asking the cluster instead would be a load of its own.
    pub fn containers(&self) -> BTreeSet<u32> {
        let children = |keeper| fs::read_to_string(format!("/proc/{keeper}/task/{keeper}/children"));
        let all: String = self.keepers.iter().flat_map(children).collect();
        all.split_whitespace().flat_map(str::parse).collect()
    }

    /// Runs a script of busybox's shell in so many tasks of the service `load`, without limits.
    pub fn run_script(&self, replicas: usize, script: &str) {
        let line = format!(
            "service create --detach --name load --replicas {replicas} --restart-condition none --stop-grace-period 0 \
             --mount type=bind,src=/bin/busybox,dst=/bin/busybox,ro --entrypoint /bin/busybox roadstead/hello sh -c"
        );
        self.cluster.ctl(&line.split(' ').chain([script]).collect::<Vec<_>>());
    }

    /// Starts asking on the first node.
    pub fn bystander(&self) -> Bystander {
        Bystander::start(self.cluster.host, self.cluster.root().join("n0/run/docker.sock"))
    }

    /// Deploys a version of the stack, and answers how long it took until all tasks of that version ran.
    ///
    /// # Panics
    /// When the deploy fails.
    pub fn deploy(&self, tasks: usize, version: u32) -> Duration {
        let service = format!(
            "{{image: roadstead/hello, environment: [VERSION={version}], deploy: {{replicas: {REPLICAS}}}}}"
        );
        let services: Vec<_> =
            (0..tasks / REPLICAS).map(|number| format!("  s{number}: {service}\n")).collect();
        let file = self.cluster.root().join("compose.yaml");
        fs::write(&file, format!("name: burst\nservices:\n{}", services.concat())).expect("it is writable");
        let before: BTreeMap<_, _> =
            self.containers().into_iter().map(|pid| (pid, start_time(pid))).collect();
        // Process IDs wrap around during a large update.
        let is_new = |pid: &u32| {
            before.get(pid).is_none_or(|old| start_time(*pid).is_some_and(|time| Some(time) != *old))
        };
        self.time(&["deploy", "--yes", "--file", &file.to_string_lossy()], || {
            tasks.saturating_sub(self.containers().into_iter().filter(is_new).count())
        })
    }

    /// Removes the stack, and answers how long it took until no node had a container of it.
    ///
    /// # Panics
    /// When that fails.
    pub fn remove(&self) -> Duration {
        let count =
            |node: &Node<'_>| fs::read_dir(node.data().join("containers")).expect("agents have it").count();
        // One is the bystander's.
        self.time(&["stack", "rm", "burst"], || self.cluster.nodes.iter().map(count).sum::<usize>() - 1)
    }

    /// The cluster's events about nodes that went down and tasks that failed, one on each line.
    pub fn failures(&self) -> String {
        self.cluster.ctl(&[
            "events",
            "--cluster",
            "--since",
            "1d",
            "--filter",
            "event=down",
            "--filter",
            "event=fail",
            "--filter",
            "event=oom",
        ])
    }

    /// From the start of a command, which has to succeed, until no task is `left`.
    fn time(&self, command: &[&str], left: impl Fn() -> usize) -> Duration {
        let began = Instant::now();
        let log = self.cluster.root().join("ctl.log");
        let mut command = self.cluster.command(command);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(&log).expect("it is writable"));
        let mut ctl = command.spawn().expect("ctl starts");
        let check = |status: ExitStatus| assert!(status.success(), "{:?}", fs::read_to_string(&log));
        let taken = wait::closely("the burst is over", TIMEOUT, || {
            ctl.try_wait().expect("it is our child").into_iter().for_each(check);
            let count = left();
            if count == 0 {
                return Ok(began.elapsed());
            }
            // Counting takes time from those who work.
            thread::sleep(Duration::from_millis(count as u64 / 4));
            Err(format!("{count} tasks are left"))
        });
        check(ctl.wait().expect("it is our child"));
        taken
    }
}

/// In clock ticks since boot; `None` if the process is gone.
fn start_time(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()
}
