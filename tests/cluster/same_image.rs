//! Hosts that start one new image at once: its registry sends little more than one copy, since they have the
//! layers from each other; and nobody waits for one that is lost.

use std::io::Read;

use itest::cluster::Cluster;
use itest::host::{Host, Lan};
use itest::image::{self, Tree};
use itest::registry::Registry;
use itest::{programs, suite, wait};

use crate::{SOON, scratch};

/// Layers beside the one with programs, and the size of each: they do not compress.
const LAYERS: usize = 4;
const LAYER: usize = 16 << 20;

/// Has one task made for each host.
fn create(cluster: &Cluster<'_>, more: &[&str]) {
    let count = cluster.nodes.len().to_string();
    let image = cluster.image().replace("busybox", "big");
    let create = ["service", "create", "--name", "big", "--replicas", &count, "--timeout", "280"];
    cluster.ctl(&[create.as_slice(), more, &[image.as_str()]].concat());
}

/// Waits until all tasks run; answers on how many hosts.
fn all_run(cluster: &Cluster<'_>) -> usize {
    wait::until("all tasks run", SOON, || {
        let spread = cluster.spread("big");
        if spread.values().sum::<usize>() == cluster.nodes.len() {
            Ok(spread.len())
        } else {
            Err(format!("{spread:?}"))
        }
    })
}

/// How many copies of the image the registry has sent.
fn copies(cluster: &Cluster<'_>, size: u64) -> f64 {
    let hundredths = registry(cluster).sent() * 100 / size;
    f64::from(u32::try_from(hundredths).unwrap_or(u32::MAX)) / 100.0
}

fn registry<'c>(cluster: &'c Cluster<'_>) -> &'c Registry<'c> {
    cluster.registry.as_ref().expect("it has one")
}

/// Pushes the image; answers the bytes of its blobs.
fn push(registry: &Registry<'_>, layer_bytes: usize) -> u64 {
    let base = image::busybox(&["sleep", "1000"]);
    let mut random = std::fs::File::open("/dev/urandom").expect("every Linux has it");
    let mut noise = |number: usize| {
        let mut bytes = vec![0; layer_bytes];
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
fn hosts_that_start_one_new_image_cost_its_registry_little_more_than_one_copy() {
    let lan = Lan::new();
    let dir = scratch();
    let front = [lan.host("front")];
    let count = suite::sized(3, 8);
    let hosts = lan.hosts(count);
    let cluster = Cluster::builder(&hosts, dir.path()).controllers(&front).registry().start();
    let size = push(registry(&cluster), suite::sized(LAYER / 8, LAYER));
    create(&cluster, &[]);
    assert_eq!(all_run(&cluster), count, "one task on each host");
    let copies = copies(&cluster, size);
    println!("the registry sent {copies} copies to {count} hosts");
    assert!((1.0..=1.2).contains(&copies), "the registry sent {copies} copies");
}

#[test]
fn hosts_that_are_told_to_share_nothing_fetch_a_copy_each() {
    let lan = Lan::new();
    let dir = scratch();
    let front = [lan.host("front")];
    let hosts = [lan.host("node"), lan.host("node")];
    let cluster = Cluster::builder(&hosts, dir.path())
        .controllers(&front)
        .registry()
        .agent_flags(&["--peer-streams", "0"])
        .start();
    let size = push(registry(&cluster), suite::sized(LAYER / 8, LAYER));
    create(&cluster, &[]);
    assert_eq!(
        (all_run(&cluster), copies(&cluster, size).round()),
        (2, 2.0),
        "{} copies",
        copies(&cluster, size)
    );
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
    let front = [lan.host("front")];
    let count = suite::sized(3, 8);
    let hosts = lan.hosts(count);
    let mut cluster =
        Cluster::builder(&hosts, dir.path()).controllers(&front).registry().loses_nodes().start();
    let size = push(registry(&cluster), LAYER);
    // Six seconds for the image: time to lose somebody in the middle.
    let slow =
        ["qdisc", "add", "dev", "eth0", "root", "tbf", "rate", "100mbit", "burst", "64kb", "latency", "50ms"];
    programs::succeed(front[0].command("tc").args(slow));
    create(&cluster, &["--detach"]);
    let arrived = |number: usize| {
        let partial = dir.path().join(format!("n{number}/data/content/partial"));
        let files = std::fs::read_dir(partial).into_iter().flatten().flatten();
        files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum::<u64>()
    };
    let lost = wait::closely("a host is in the middle of a layer from the registry", SOON, || {
        let host = receiving(&front[0], &hosts)?;
        if arrived(host) > LAYER as u64 / 4 {
            Ok(host)
        } else {
            Err(format!("{} bytes on {host}", arrived(host)))
        }
    });
    cluster.nodes[lost].kill_agent();
    assert_eq!(all_run(&cluster), count - 1, "the others run all tasks");
    println!("the registry sent {} copies to {count} hosts, one of which was lost", copies(&cluster, size));
    // It comes back, so that it ends what it had begun.
    cluster.nodes[lost].start_agent();
}
