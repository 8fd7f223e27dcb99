//! A cluster over the hosts of one LAN, with a registry that has busybox: what the tests of networks begin with.

use std::path::{Path, PathBuf};
use std::process::{Child, Output};

use itest::host::Host;
use itest::registry::Registry;
use itest::{dev, image, programs, wait};
use serde_json::Value;

use crate::SOON;
use crate::two_nodes::{Controller, agent_with};

/// Controller and registry on the first host, an agent called `n0`, `n1`, ... on each.
pub(crate) struct Cluster<'h> {
    pub(crate) controller: Controller<'h>,
    registry: Option<Registry<'h>>,
    hosts: &'h [Host],
    agents: Vec<Child>,
    root: PathBuf,
}

impl<'h> Cluster<'h> {
    /// Starts it and waits until all nodes are ready.
    #[track_caller]
    pub(crate) fn start(hosts: &'h [Host], root: &Path) -> Self {
        let registry = Registry::start_at(&hosts[0], root, &format!("{}:5000", hosts[0].address()));
        registry.push("busybox", "1", &image::busybox(&["sleep", "100000"]));
        let controller = Controller::start(&hosts[0], root, &format!("{}:7443", hosts[0].address()));
        let mut cluster =
            Self { controller, registry: Some(registry), hosts, agents: Vec::new(), root: root.to_owned() };
        for number in 0..hosts.len() {
            let agent = cluster.agent(number);
            cluster.agents.push(agent);
        }
        cluster.controller.wait_for_nodes(hosts.len());
        cluster
    }

    /// Name of the image of busybox; it sleeps unless told otherwise.
    pub(crate) fn image(&self) -> String {
        format!("{}:5000/busybox:1", self.hosts[0].address())
    }

    /// Puts an image into the registry; answers its name.
    pub(crate) fn push(&self, name: &str, image: &image::Image) -> String {
        self.registry.as_ref().expect("it runs").push(name, "1", image);
        format!("{}:5000/{name}:1", self.hosts[0].address())
    }

    fn agent(&self, number: usize) -> Child {
        let host = &self.hosts[number];
        let registry = format!("{}:5000", self.hosts[0].address());
        let controller = format!("{}:7443", self.hosts[0].address());
        let options = ["--network-pool", "0", "--insecure-registry", &registry];
        let listen = format!("{}:7444", host.address());
        agent_with(host, &self.root, &format!("n{number}"), &controller, &listen, &options)
    }

    /// Has the cluster leave a node its tasks, however long a busy machine takes to bring its agent back.
    pub(crate) fn extend_timeouts(&self) {
        self.controller.ctl(&["cluster", "update", "--lost-after", "120s"]);
    }

    /// Ends the registry, for good.
    pub(crate) fn stop_registry(&mut self) {
        self.registry = None;
    }

    /// Kills the agent of a host; its containers go on.
    pub(crate) fn kill_agent(&mut self, number: usize) {
        dev::kill(self.agents[number].id(), "KILL");
        self.agents[number].wait().expect("it was our child");
    }

    /// Starts the agent of a host again.
    pub(crate) fn start_agent(&mut self, number: usize) {
        self.agents[number] = self.agent(number);
    }

    /// Waits until the agent that was started last on a host hears from the controller.
    #[track_caller]
    pub(crate) fn wait_for_agent(&self, number: usize) {
        let log = self.root.join(format!("n{number}/agent.log"));
        wait::until("the agent is in session", SOON, || {
            let said = std::fs::read_to_string(&log).map_err(|error| error.to_string())?;
            if said.contains("in session") { Ok(()) } else { Err(said) }
        });
    }

    /// The tasks of a service that run and are to, by slot.
    #[track_caller]
    pub(crate) fn tasks(&self, service: &str) -> Vec<Value> {
        let tasks = self.controller.json(&["service", "ps", service]);
        let runs = |task: &&Value| task["state"] == "running" && task["desired_state"] == "running";
        let mut tasks: Vec<Value> = tasks.as_array().into_iter().flatten().filter(runs).cloned().collect();
        tasks.sort_by_key(|task| task["slot"].as_u64());
        tasks
    }

    /// Runs `ctl`, which must succeed; its words are separated by spaces.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> String {
        self.controller.ctl(&line.split(' ').collect::<Vec<_>>())
    }

    /// Runs `ctl`, which may fail.
    #[track_caller]
    pub(crate) fn attempt(&self, arguments: &[&str]) -> Output {
        programs::output(&mut dev::ctl(&self.hosts[0], &self.root, arguments))
    }

    /// Runs a command in the container of a task, wherever that is.
    #[track_caller]
    pub(crate) fn inside(&self, task: &Value, command: &[&str]) -> Output {
        let node = text(task, "node");
        let id = text(task, "id");
        let line = [&["container", "exec", "--node", &node, &id], command].concat();
        programs::output(&mut dev::ctl(&self.hosts[0], &self.root, &line))
    }

    /// Ends all agents with their containers.
    pub(crate) fn end(mut self) {
        self.agents.iter_mut().for_each(|agent| drop(agent.stdin.take()));
        for mut agent in self.agents {
            let _ = agent.wait();
        }
        drop(self.registry);
    }
}

/// A text of an object that `ctl` printed.
#[track_caller]
pub(crate) fn text(object: &Value, field: &str) -> String {
    object[field].as_str().unwrap_or_else(|| panic!("{field} of {object}")).to_owned()
}

/// Three hosts, a service with a task on each: they are reached by `ctl` from the first one.
#[test]
fn commands_run_in_tasks_of_all_hosts() {
    let lan = itest::host::Lan::new();
    let dir = crate::scratch();
    let hosts: Vec<Host> = (0..3).map(|number| lan.host(&format!("n{number}"))).collect();
    let mut cluster = Cluster::start(&hosts, dir.path());
    let image = cluster.image();
    cluster.controller.ctl(&["service", "create", "--name", "idle", "--replicas", "3", &image]);
    let nodes = |cluster: &Cluster<'_>| -> std::collections::BTreeSet<String> {
        cluster.tasks("idle").iter().map(|task| text(task, "node")).collect()
    };
    assert_eq!(nodes(&cluster).len(), 3, "one on each");
    cluster.extend_timeouts();
    cluster.kill_agent(2);
    cluster.start_agent(2);
    cluster.controller.wait_for_nodes(3);
    for task in cluster.tasks("idle") {
        wait::until("its container answers", SOON, || {
            let output = cluster.inside(&task, &["hostname"]);
            let said = programs::said(&output);
            if said.trim() == &text(&task, "id")[..12] { Ok(()) } else { Err(said) }
        });
    }
    cluster.controller.ctl(&["service", "rm", "idle"]);
    cluster.end();
}
