//! A cluster of real controllers and agents, each on a host of a LAN.
//!
//! ```no_run
//! let lan = itest::host::Lan::new();
//! let hosts = lan.hosts(3);
//! let dir = itest::scratch();
//! let mut cluster = itest::cluster::Cluster::builder(&hosts, dir.path()).loses_nodes().start();
//! cluster.run("service create --name web --replicas 3 roadstead/hello");
//! cluster.nodes[2].kill_agent();
//! cluster.wait_for_nodes(2);
//! ```

use std::ops::Deref;
use std::path::{Path, PathBuf};

use crate::controllers::Controllers;
use crate::ctl::Ctl;
use crate::host::Host;
use crate::image::{self, Image};
use crate::node::Node;
use crate::registry::Registry;

/// What a cluster will consist of.
#[derive(Debug)]
#[must_use]
pub struct Builder<'h> {
    root: PathBuf,
    nodes: &'h [Host],
    controllers: &'h [Host],
    agent_flags: Vec<String>,
    has_registry: bool,
    has_network_pool: bool,
    lost_after: Option<&'static str>,
    power_cuts: Option<PowerCuts>,
}

/// What a node loses with its power.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PowerCuts {
    /// Its processes and mounts.
    KeepWrites,
    /// Also what it has written but not synced.
    LoseUnsyncedWrites,
}

impl<'h> Builder<'h> {
    /// Runs a controller on each of these hosts, instead of one on the first node's.
    pub fn controllers(self, controllers: &'h [Host]) -> Self {
        Self { controllers, ..self }
    }

    /// Adds flags to each agent.
    pub fn agent_flags(mut self, flags: &[&str]) -> Self {
        self.agent_flags.extend(flags.iter().map(ToString::to_string));
        self
    }

    /// Runs a registry beside the first controller, with [`Cluster::image`] in it.
    pub fn registry(self) -> Self {
        Self { has_registry: true, ..self }
    }

    /// Lets agents prepare networks, as they do by default. Without that, every link on a host belongs to a container.
    pub fn network_pool(self) -> Self {
        Self { has_network_pool: true, ..self }
    }

    /// Keeps the default `--lost-after`. Otherwise it is five minutes, so that a busy machine makes no task move.
    pub fn loses_nodes(self) -> Self {
        Self { lost_after: None, ..self }
    }

    /// Sets `--lost-after` before any node joins. A later change reaches a node only with its next heartbeat.
    pub fn lost_after(self, time: &'static str) -> Self {
        Self { lost_after: Some(time), ..self }
    }

    /// Allows [`Node::power_off`].
    pub fn power_cuts(self, kind: PowerCuts) -> Self {
        Self { power_cuts: Some(kind), ..self.loses_nodes() }
    }

    /// Starts everything, and waits until all nodes are ready.
    #[track_caller]
    pub fn start(self) -> Cluster<'h> {
        std::fs::create_dir_all(&self.root).expect("the test's directory is writable");
        let registry = self.has_registry.then(|| {
            let registry = Registry::start_at(&self.controllers[0], &self.root, &self.registry_address());
            registry.push(
                "busybox",
                "1",
                &image::busybox(&["sh", "-c", "trap exit TERM; sleep 100000 & wait"]),
            );
            registry
        });
        let controllers = Controllers::start(self.controllers, &self.root);
        controllers.follow_admin();
        if let Some(time) = self.lost_after {
            controllers.run(&format!("cluster update --lost-after {time}"));
        }
        let mut cluster = Cluster { nodes: Vec::new(), controllers, registry, settings: self };
        cluster.settings.nodes.iter().for_each(|host| cluster.add_node(host, &[]));
        cluster.wait_for_nodes(cluster.nodes.len());
        cluster
    }

    fn registry_address(&self) -> String {
        format!("{}:5000", self.controllers[0].address())
    }
}

/// A running cluster, and `ctl` on the first controller's host. Dropping it ends everything.
#[derive(Debug)]
pub struct Cluster<'h> {
    /// Named `n0`, `n1` and so on.
    pub nodes: Vec<Node<'h>>,
    /// Named `c0`, `c1` and so on.
    pub controllers: Controllers<'h>,
    /// See [`Builder::registry`].
    pub registry: Option<Registry<'h>>,
    settings: Builder<'h>,
}

impl<'h> Cluster<'h> {
    /// A cluster with a node on each of these hosts, and all its files below `root`.
    pub fn builder(nodes: &'h [Host], root: &Path) -> Builder<'h> {
        Builder {
            root: root.to_owned(),
            nodes,
            controllers: nodes.get(..1).unwrap_or_default(),
            agent_flags: Vec::new(),
            has_registry: false,
            has_network_pool: false,
            lost_after: Some("300s"),
            power_cuts: None,
        }
    }

    /// Starts the usual cluster: one controller, a registry, and a node on each host.
    #[track_caller]
    pub fn start(hosts: &'h [Host], root: &Path) -> Self {
        Self::builder(hosts, root).registry().start()
    }

    /// Starts one more node, and does not wait for it. It joins the controller on its host, or else the first.
    #[track_caller]
    pub fn add_node(&mut self, host: &'h Host, flags: &[&str]) {
        let settings = &self.settings;
        let controller = settings.controllers.iter().position(|other| other.address() == host.address());
        let mut node = Node::new(self, host, &format!("n{}", self.nodes.len()))
            .via(self.controllers.address(controller.unwrap_or(0)))
            .with_flags(&["--insecure-registry", &settings.registry_address()])
            .with_flags(&settings.agent_flags)
            .with_flags(flags);
        if !settings.has_network_pool {
            node = node.with_flags(&["--network-pool", "0"]);
        }
        if settings.power_cuts == Some(PowerCuts::LoseUnsyncedWrites) {
            node.make_disk();
        }
        if settings.power_cuts.is_some() {
            node.boot();
        }
        self.nodes.push(node.start());
    }

    /// The name of busybox in the registry. Without a command it sleeps, and exits at once when it is stopped.
    pub fn image(&self) -> String {
        format!("{}/busybox:1", self.settings.registry_address())
    }

    /// Puts an image into the registry, and returns its name.
    #[track_caller]
    pub fn push(&self, name: &str, image: &Image) -> String {
        self.registry.as_ref().expect("the cluster has a registry").push(name, "1", image);
        format!("{}/{name}:1", self.settings.registry_address())
    }

    /// The administrator's `ctl` on a machine without an agent, with its context in `home`.
    #[track_caller]
    pub fn client(&self, host: &'h Host, home: &Path) -> Ctl<'h> {
        let client = Ctl::new(host, home);
        let address = self.controllers.address(0);
        let bundle = self.controllers.data(0).join("admin");
        client.run(&format!("context create cluster --controller {address} --bundle {}", bundle.display()));
        client
    }
}

impl<'h> Deref for Cluster<'h> {
    type Target = Ctl<'h>;

    fn deref(&self) -> &Ctl<'h> {
        &self.controllers
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            // All at once, so that no task moves to a node that is about to stop.
            self.nodes.iter_mut().for_each(Node::begin_stop);
        }
    }
}
