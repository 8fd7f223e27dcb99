//! Benchmarks beside peers: the same work on the same machine in one run, the
//! sides taking turns, printed as ratios. A time alone says more about the
//! machine than about the program, so none is asserted anywhere.
//!
//! `make bench` runs it with release builds; it needs root and what `tests/install bench`
//! installs. Words on the command line choose parts: `run`, `rate`, `memory`, `scale`, `images`, `build`, `dns`, `net`,
//! `lists`, `layer` (or only its `hosts`), `raft`, `volumes`, `observe`, `fleet`, `burst`, `registry`, `deploy`, `wake`, `router`.

mod before;
mod build;
mod burst;
mod deploy;
mod docker;
mod fleet;
mod floor;
mod group;
mod idle;
mod images;
mod lists;
mod measure;
mod memory;
mod names;
mod net;
mod observe;
mod page;
mod podman;
mod quorum;
mod rate;
mod registry;
mod run;
mod runc;
mod scale;
mod shell;
mod volumes;
mod wake;

use std::path::{Path, PathBuf};

use itest::dev::Dev;
use itest::host::Host;
use itest::image;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;

/// What every row runs: a static busybox, whose own command waits.
pub(crate) const IMAGE: &str = "bench:1";

/// Networks that an agent keeps ready, as it does by default.
pub(crate) const NETWORK_POOL: [&str; 2] = ["--network-pool", "8"];

/// Turns of one client after the other, and at a time.
const LIVES: usize = 400;

/// Measures a part in a directory, and prints it.
type Part = fn(&Path);

/// The parts that set up their own hosts and peers.
const OWN_HOSTS: [(&str, Part); 9] = [
    ("deploy", deploy::print),
    ("wake", wake::print),
    ("router", print_router),
    ("raft", quorum::print),
    ("volumes", volumes::print),
    ("burst", burst::print),
    ("registry", registry::print),
    ("fleet", fleet::print),
    ("observe", observe::print),
];

fn main() {
    if std::env::args().skip(1).eq(["hosts"]) {
        return net::print_hosts(itest::scratch().path());
    }
    itest::programs::need_root();
    let parts: Vec<String> = std::env::args().skip(1).collect();
    let is_wanted = |part: &str| parts.is_empty() || parts.iter().any(|wanted| wanted == part);
    let dir = tempfile::Builder::new().prefix("rt-").tempdir_in("/tmp").expect("/tmp is writable");
    for (name, print) in OWN_HOSTS {
        if is_wanted(name) {
            let own = tempfile::tempdir_in(dir.path()).expect("/tmp is writable");
            print(own.path());
        }
    }
    if parts.is_empty() || parts.iter().any(|part| OWN_HOSTS.iter().all(|(name, _)| name != part)) {
        beside_docker(dir.path(), is_wanted);
    }
}

fn beside_docker(dir: &Path, is_wanted: impl Fn(&str) -> bool) {
    let ours = Host::new("ours");
    let theirs = Host::new("peers");
    let registry = Registry::start(&ours, dir);
    let busybox = image::busybox(&["sleep", "1000000"]);
    registry.push("bench", "1", &busybox);
    let docker = docker::Docker::start(&theirs, &dir.join("docker"));
    docker.import(&busybox);
    println!("{}", docker.version());

    if ["run", "rate", "memory", "lists", "dns"].into_iter().any(&is_wanted) {
        let solo = Solo::start_with(&ours, &dir.join("solo"), &NETWORK_POOL);
        solo.ctl(&["container", "run", "--rm", &format!("{ADDRESS}/{IMAGE}"), "true"]);
        println!("{}", solo.ctl(&["--version"]).trim());
        if is_wanted("run") {
            let podman = podman::Podman::new(&theirs, dir, &busybox);
            let runc = runc::Runc::new(dir, &busybox);
            let floor = floor::Floor::new(dir);
            println!("\none container that runs `true`; ratios to the first row");
            run::print(&run::Sides {
                dir,
                ours: &ours,
                theirs: &theirs,
                solo: &solo,
                docker: &docker,
                podman: &podman,
                runc: &runc,
                floor: &floor,
            });
        }
        if is_wanted("rate") {
            rates(&socket(&solo));
        }
        if is_wanted("memory") {
            idle::print(&solo, &docker);
        }
        if is_wanted("lists") {
            lists::print(&solo);
        }
        if is_wanted("dns") {
            names::print(dir, &ours, &solo, &theirs);
        }
    }
    if is_wanted("build") {
        let podman = podman::Podman::new(&theirs, &dir.join("builds"), &busybox);
        build::print(dir, &ours, &theirs, &docker, &podman);
    }
    if is_wanted("images") {
        let podman = podman::Podman::new(&theirs, &dir.join("images"), &busybox);
        images::print(dir, &ours, &theirs, &docker, &podman);
    }
    if is_wanted("scale") {
        let pool = [("ROADSTEAD_NETWORK_POOL", NETWORK_POOL[1].to_owned())];
        let dev = Dev::start_with(&ours, &dir.join("dev"), &[], &pool);
        scale::print(&dev, &docker);
    }
    if is_wanted("net") {
        let dev = Dev::start(&ours, &dir.join("net"), &[]);
        net::print_ways(&dev, &ours, &theirs, &docker);
        net::print_networks(&dev, &docker);
        net::print_services(&dev);
    }
    if is_wanted("layer") {
        net::print_layer(dir);
    }
}

/// Five rounds of four seconds.
fn print_router(_: &Path) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/bench/router");
    println!();
    let status = std::process::Command::new(script).args(["4", "5"]).status();
    assert!(status.is_ok_and(|status| status.success()), "{script} has failed");
}

fn rates(socket: &Path) {
    let client = rate::Client::connect(socket, format!("{ADDRESS}/{IMAGE}"));
    for _ in 0..10 {
        client.live();
    }
    println!("\nlives (create, start, wait, remove) by one client of the agent");
    for at_a_time in [1, 2, 4, 8] {
        let rate = client.rate(LIVES, at_a_time);
        println!(
            "{at_a_time} at a time   {:>7.0} per second   least {}   middle {}",
            rate.per_second,
            measure::shown(rate.least),
            measure::shown(rate.middle)
        );
    }
}

/// Our client.
pub(crate) fn ctl() -> PathBuf {
    itest::programs::ours("ctl")
}

/// Where the agent listens.
pub(crate) fn socket(solo: &Solo<'_>) -> PathBuf {
    solo.root().join("data/run/agent.sock")
}
