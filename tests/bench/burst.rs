//! Stacks of 250 to 5,000 tasks that come up, are updated and go away on four nodes: what each task costs, and how long
//! others wait meanwhile. `ROADSTEAD_BENCH_BURSTS` names other sizes.

use std::path::Path;
use std::time::Duration;

use itest::burst::Burst;
use itest::host::Lan;

use crate::observe::{cpu_seconds, megabytes};

const NODES: usize = 4;

/// Measures and prints.
pub(crate) fn print(dir: &Path) {
    let sizes = std::env::var("ROADSTEAD_BENCH_BURSTS").unwrap_or_else(|_| "250 1000 2500 5000".to_owned());
    println!("\none stack of services with five replicas, on {NODES} nodes");
    println!("{:22} | for each task{:31} | slowest answer, ms", "", "");
    println!("tasks  phase   seconds |     ms  agents' CPU  controller's   heap, kB |   DNS  route    API");
    for size in sizes.split_whitespace() {
        let tasks = size.parse().expect("ROADSTEAD_BENCH_BURSTS has numbers");
        let lan = Lan::new();
        let hosts = lan.hosts(NODES);
        let burst = Burst::start(&hosts, &dir.join(size));
        print_phases(&burst, tasks);
        assert_eq!(burst.failures(), "", "a node went down, or a task failed");
    }
}

fn print_phases(burst: &Burst<'_>, tasks: usize) {
    let controller = burst.cluster.controllers.pid(0).expect("it runs");
    let agents = burst.daemons();
    let agents_cpu = || agents.iter().copied().map(cpu_seconds).sum::<f64>();
    let heap = || agents.iter().chain([&controller]).map(|pid| megabytes(*pid, "RssAnon:")).sum::<f64>();
    let empty_heap = heap();
    let thousandths_each = |total: f64| total * 1e3 / tasks as f64;
    let print_phase = |name: &str, phase: &dyn Fn() -> Duration| {
        let bystander = burst.bystander();
        let agents_before = agents_cpu();
        let controller_before = cpu_seconds(controller);
        let seconds = phase().as_secs_f64();
        let slowest = bystander.finish();
        println!(
            "{tasks:>5}  {name:<7} {seconds:>7.1} | {:>6.1} {:>12.1} {:>13.2} {:>10.0} | {:>5} {:>6} {:>6}",
            thousandths_each(seconds),
            thousandths_each(agents_cpu() - agents_before),
            thousandths_each(cpu_seconds(controller) - controller_before),
            thousandths_each(heap() - empty_heap),
            slowest.dns.as_millis(),
            slowest.route.as_millis(),
            slowest.api.as_millis(),
        );
    };
    print_phase("up", &|| burst.deploy(tasks, 1));
    print_phase("update", &|| burst.deploy(tasks, 2));
    print_phase("remove", &|| burst.remove());
}
