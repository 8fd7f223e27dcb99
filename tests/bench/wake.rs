//! The first answer of a service that sleeps, beside the start of the same web server without a container.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use itest::cluster::Cluster;
use itest::host::{Host, Lan};
use itest::wait;

use crate::measure::{self, Row};
use crate::page;

const TURNS: usize = 5;
const NAME: &str = "nap.localhost";
/// It has no page, which is an answer too.
const SERVER: &str = "httpd -f -p 8000 -h /bin";
const ANSWER: &str = "404 Not Found";

/// Measures and prints.
pub(crate) fn print(dir: &Path) {
    let lan = Lan::new();
    let hosts = lan.hosts(1);
    let cluster = Cluster::builder(&hosts, dir).registry().network_pool().start();
    cluster.run(&format!(
        "service create --name nap --init --route {NAME}=8000,allow-http --autoscale min=0,scale-down-delay=5s {} busybox {SERVER}",
        cluster.image()
    ));
    let (ours, theirs) = measure::turns(TURNS, || wake(&cluster, &hosts[0]), || start_bare(&hosts[0]));
    println!("\nfrom the request to the answer");
    measure::head();
    measure::print(&Row { what: "a service that sleeps".into(), ours, peer: "its program's start", theirs });
}

fn wake(cluster: &Cluster<'_>, host: &Host) -> Duration {
    wait::until("the service sleeps", Duration::from_secs(120), || {
        let running = cluster.run("container ls --quiet --node n0");
        if running.is_empty() { Ok(()) } else { Err(running) }
    });
    let asking = host.spawn(|| {
        measure::time(|| {
            let response = page::get(SocketAddr::from(([127, 0, 0, 1], 80)), NAME).expect("the router runs");
            assert!(response.contains(ANSWER) && response.contains("<HTML>"), "{response}");
        })
    });
    asking.join().expect("the service answers")
}

fn start_bare(host: &Host) -> Duration {
    let began = Instant::now();
    let answered =
        page::watch(host, ([127, 0, 0, 1], 8000).into(), ANSWER.to_owned(), Duration::from_micros(200));
    let mut server = host.command("busybox").args(SERVER.split(' ')).spawn().expect("nsenter starts");
    let taken = answered.join().expect("it answers") - began;
    server.kill().and_then(|()| server.wait()).expect("it is our child");
    taken
}
