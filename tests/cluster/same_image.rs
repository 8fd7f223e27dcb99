//! Eight hosts that start one new image at once: its registry sends little more than one copy, since they have the
//! layers from each other; and nobody waits for one that is lost.

use std::io::Read;
use std::path::Path;
use std::process::Child;

use itest::host::{Host, Lan};
use itest::image::{self, Tree};
use itest::registry::Registry;
use itest::{dev, programs, wait};

use crate::two_nodes::{Controller, agent_with};
use crate::{SOON, scratch};

const HOSTS: usize = 8;
/// Layers beside the one with programs, and the size of each: they do not compress.
const LAYERS: usize = 4;
const LAYER: usize = 16 << 20;

/// A cluster of these hosts, with a registry that none of them has asked for anything.
struct Rig<'h> {
    registry: Registry<'h>,
    controller: Controller<'h>,
    hosts: &'h [Host],
    agents: Vec<Child>,
    address: String,
    root: &'h Path,
    /// Of every agent.
    options: &'h [&'h str],
    /// Bytes of the image's blobs.
    size: u64,
}

impl<'h> Rig<'h> {
    fn start(front: &'h Host, hosts: &'h [Host], root: &'h Path, options: &'h [&'h str]) -> Self {
        let registry = Registry::start_at(front, root, &format!("{}:5000", front.address()));
        let size = push(&registry);
        let address = format!("{}:7443", front.address());
        let controller = Controller::start(front, root, &address);
        let agents = Vec::new();
        let mut rig = Self { registry, controller, hosts, agents, address, root, options, size };
        for number in 0..hosts.len() {
            let agent = rig.agent(number);
            rig.agents.push(agent);
        }
        wait::until("all nodes are ready", SOON + SOON, || {
            let nodes = rig.controller.json(&["node", "ls"]);
            let nodes = nodes.as_array().into_iter().flatten();
            let ready = nodes.filter(|node| node["status"] == "ready").count();
            if ready == hosts.len() { Ok(()) } else { Err(format!("{ready} are")) }
        });
        rig
    }

    fn agent(&self, number: usize) -> Child {
        let host = &self.hosts[number];
        let registry = self.image().replace("/big:1", "");
        let options = ["--network-pool", "0", "--insecure-registry", &registry];
        let options = [options.as_slice(), self.options].concat();
        let listen = format!("{}:7444", host.address());
        agent_with(host, self.root, &format!("n{number}"), &self.address, &listen, &options)
    }

    fn image(&self) -> String {
        format!("{}:5000/big:1", self.address.trim_end_matches(":7443"))
    }

    /// Has one task made for each host.
    fn create(&self, more: &[&str]) {
        let count = self.hosts.len().to_string();
        let image = self.image();
        let create = ["service", "create", "--name", "big", "--replicas", &count, "--timeout", "280"];
        self.controller.ctl(&[create.as_slice(), more, &[image.as_str()]].concat());
    }

    /// Waits until all tasks run; answers on how many hosts.
    fn all_run(&self) -> usize {
        wait::until("all tasks run", SOON, || {
            let spread = self.controller.spread("big");
            if spread.values().sum::<usize>() == self.hosts.len() {
                Ok(spread.len())
            } else {
                Err(format!("{spread:?}"))
            }
        })
    }

    /// How many copies of the image the registry has sent.
    fn copies(&self) -> f64 {
        let hundredths = self.registry.sent() * 100 / self.size;
        f64::from(u32::try_from(hundredths).unwrap_or(u32::MAX)) / 100.0
    }

    fn end(mut self) {
        self.controller.ctl(&["service", "rm", "big"]);
        self.agents.iter_mut().for_each(|agent| drop(agent.stdin.take()));
        for mut agent in self.agents {
            let _ = agent.wait();
        }
    }
}

/// Pushes the image; answers the bytes of its blobs.
fn push(registry: &Registry<'_>) -> u64 {
    let base = image::busybox(&["sleep", "1000"]);
    let mut random = std::fs::File::open("/dev/urandom").expect("every Linux has it");
    let mut noise = |number: usize| {
        let mut bytes = vec![0; LAYER];
        let mut tree = Tree::default();
        random.read_exact(&mut bytes).expect("it never ends");
        tree.file(&format!("noise{number}"), 0o644, &bytes);
        tree.image(&[])
    };
    let images: Vec<_> = std::iter::once(base).chain((0..LAYERS).map(&mut noise)).collect();
    let parse = |image: &image::Image| -> serde_json::Value {
        serde_json::from_slice(&image.config).expect("a configuration")
    };
    let layers: Vec<_> = images.iter().map(|image| parse(image)["rootfs"]["diff_ids"][0].clone()).collect();
    let mut config = parse(&images[0]);
    config["rootfs"]["diff_ids"] = layers.into();
    let config = config.to_string().into_bytes();
    let layers: Vec<&[u8]> = images.iter().map(|image| image.layer.as_slice()).collect();
    registry.push_layers("big", "1", &layers, &config);
    layers.iter().chain([&config.as_slice()]).map(|blob| blob.len() as u64).sum()
}

#[test]
fn eight_hosts_that_start_one_new_image_cost_its_registry_little_more_than_one_copy() {
    let lan = Lan::new();
    let dir = scratch();
    let front = lan.host("front");
    let hosts = (0..HOSTS).map(|_| lan.host("node")).collect::<Vec<_>>();
    let rig = Rig::start(&front, &hosts, dir.path(), &[]);
    rig.create(&[]);
    assert_eq!(rig.all_run(), HOSTS, "one task on each host");
    let copies = rig.copies();
    println!("the registry sent {copies} copies to {HOSTS} hosts");
    assert!((1.0..=1.2).contains(&copies), "the registry sent {copies} copies");
    rig.end();
}

#[test]
fn hosts_that_are_told_to_share_nothing_fetch_a_copy_each() {
    let lan = Lan::new();
    let dir = scratch();
    let front = lan.host("front");
    let hosts = [lan.host("node"), lan.host("node")];
    let rig = Rig::start(&front, &hosts, dir.path(), &["--peer-streams", "0"]);
    rig.create(&[]);
    assert_eq!((rig.all_run(), rig.copies().round()), (2, 2.0), "{} copies", rig.copies());
    rig.end();
}

/// The host to which the registry sends most at this moment.
fn receiving(front: &Host, hosts: &[Host]) -> Result<usize, String> {
    let listed = programs::succeed(front.command("ss").args(["-Htn", "sport", "=", ":5000"]));
    // state, received, to be sent, here, there
    let waiting = |line: &str| {
        let mut words = line.split_whitespace().skip(2);
        let bytes = words.next()?.parse::<u64>().ok()?;
        let there = words.nth(1)?;
        let host = hosts.iter().position(|host| there.starts_with(&format!("{}:", host.address())))?;
        Some((bytes, host))
    };
    let most = listed.lines().filter_map(waiting).max();
    most.filter(|(bytes, _)| *bytes > 0).map(|(_, host)| host).ok_or(listed)
}

#[test]
fn a_host_that_is_lost_while_others_have_layers_from_it_keeps_no_task_from_running() {
    let lan = Lan::new();
    let dir = scratch();
    let front = lan.host("front");
    let hosts = (0..HOSTS).map(|_| lan.host("node")).collect::<Vec<_>>();
    let mut rig = Rig::start(&front, &hosts, dir.path(), &[]);
    // Six seconds for the image: time to lose somebody in the middle.
    let slow =
        ["qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "100mbit", "burst", "64kb", "latency", "50ms"];
    programs::succeed(front.command("tc").args(slow));
    rig.create(&["--detach"]);
    let arrived = |number: usize| {
        let partial = dir.path().join(format!("n{number}/data/content/partial"));
        let files = std::fs::read_dir(partial).into_iter().flatten().flatten();
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>()
    };
    let lost = wait::until("a host is in the middle of a layer from the registry", SOON, || {
        let host = receiving(&front, &hosts)?;
        if arrived(host) > LAYER as u64 / 4 {
            Ok(host)
        } else {
            Err(format!("{} bytes on {host}", arrived(host)))
        }
    });
    dev::kill(rig.agents[lost].id(), "KILL");
    let _ = rig.agents[lost].wait();
    assert_eq!(rig.all_run(), HOSTS - 1, "the others run all tasks");
    println!("the registry sent {} copies to {HOSTS} hosts, one of which was lost", rig.copies());
    // It comes back, so that it ends what it had begun.
    rig.agents[lost] = rig.agent(lost);
    rig.end();
}
