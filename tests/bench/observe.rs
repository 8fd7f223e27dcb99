//! What seeing a cluster costs, with 1,000 idle tasks on four nodes, beside a Prometheus that keeps the same.
//!
//! Sampling cannot be turned off, so the figures of our programs include all else that they do while idle.
//! `ROADSTEAD_BENCH_TASKS` and `ROADSTEAD_BENCH_SECONDS` make the run smaller and shorter.

mod dashboard;
mod prometheus;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use itest::calls::Attached;
use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::node::Node;
use itest::programs::Daemon;
use itest::suite::setting;
use itest::{programs, wait};

use self::prometheus::Prometheus;

const NODES: usize = 4;
const REPLICAS: u64 = 10;
const AGENT_METRICS_PORT: u16 = 9323;
const INTERVAL_SECONDS: u64 = 10;
/// How many samples are traced.
const SAMPLES: u64 = 3;

/// Measures and prints.
pub(crate) fn print(dir: &Path) {
    let services = setting("ROADSTEAD_BENCH_TASKS", 1_000_u64).div_ceil(REPLICAS).max(1);
    let tasks = services * REPLICAS;
    // By then the leader's history of tasks is full.
    let seconds = setting("ROADSTEAD_BENCH_SECONDS", 900);
    fs::create_dir_all(dir).expect("the directory is writable");
    let lan = Lan::new();
    let hosts = lan.hosts(NODES);
    let group = Controllers::start(&hosts[..1], dir);
    let controller = [group.pid(0).expect("it runs")];
    let start = |number: usize| {
        let host = &hosts[number];
        let metrics = format!("{}:{AGENT_METRICS_PORT}", host.address());
        let options = ["--network-pool", "0", "--metrics", &metrics];
        Node::new(&group, host, &format!("n{number}")).with_flags(&options).start()
    };
    let nodes: Vec<_> = (0..NODES).map(start).collect();
    let agents: Vec<u32> = nodes.iter().map(Node::pid).collect();
    group.wait_for_nodes(NODES);
    sleep(Duration::from_secs(INTERVAL_SECONDS));
    let calls_without_tasks = calls_per_sample(dir, &agents);
    let memory_without_tasks = megabytes(controller[0], "RssAnon:");

    for number in 0..services {
        let line = format!("service create --name web{number} --replicas {REPLICAS} roadstead/hello");
        group.ctl(&line.split(' ').collect::<Vec<_>>());
    }
    wait_until_sampled(&group, tasks);
    let memory_with_tasks = megabytes(controller[0], "RssAnon:");
    println!(
        "\n{tasks} idle tasks of {services} services on {NODES} nodes, sampled every {INTERVAL_SECONDS} s"
    );
    print_costs("nobody looking", seconds / 3, &[("controller", &controller), ("each agent", &agents)]);
    let calls = (calls_per_sample(dir, &agents) - calls_without_tasks) / tasks as f64;

    let prometheus = Prometheus::start(dir, &hosts, tasks);
    let peers = [
        ("Prometheus", &[prometheus.pid()][..]),
        ("each node_exporter", &prometheus.exporter_pids()),
        ("each agent, scraped", &agents),
    ];
    print_costs("with Prometheus", seconds * 2 / 3, &peers);
    prometheus.print_storage();
    drop(prometheus);

    wait_until_sampled(&group, tasks);
    let memory = megabytes(controller[0], "RssAnon:");
    println!("\n{:<64} {:>10} {:>10}", "", "measured", "budget");
    budget("system calls per container and sample", calls, 30);
    budget("controller's heap since all tasks ran, MB more", memory - memory_with_tasks, 20);
    println!(
        "{:<64} {:>10.1}",
        "  since it was empty, the tasks' own state included",
        memory - memory_without_tasks
    );
    budget("controller's files for a week, MB", file_megabytes(&group.data(0).join("history/usage")), 200);
    dashboard::print(dir, &hosts[0], &group);
}

fn budget(what: &str, measured: f64, budget: u32) {
    println!("{what:<64} {measured:>10.1} {budget:>10}");
}

fn wait_until_sampled(group: &Controllers<'_>, tasks: u64) {
    wait::until("all tasks are sampled", wait::SOON, || {
        let rows = group.try_json(&["stats", "--no-stream", "--type", "cluster"])?;
        if rows[0]["tasks"] == tasks { Ok(()) } else { Err(rows.to_string()) }
    });
}

/// Of all agents together.
fn calls_per_sample(dir: &Path, agents: &[u32]) -> f64 {
    let strace = Attached::to(dir, agents);
    sleep(Duration::from_secs(SAMPLES * INTERVAL_SECONDS));
    strace.end().all() as f64 / SAMPLES as f64
}

/// Watches groups of processes for a while, and prints the mean of each group.
fn print_costs(title: &str, seconds: u64, groups: &[(&str, &[u32])]) {
    let mean =
        |pids: &[u32], of: fn(u32) -> f64| pids.iter().copied().map(of).sum::<f64>() / pids.len() as f64;
    let before: Vec<f64> = groups.iter().map(|(_, pids)| mean(pids, cpu_seconds)).collect();
    let began = Instant::now();
    sleep(Duration::from_secs(seconds));
    println!(
        "\n{:<32} {:>12} {:>12} {:>12}",
        format!("{title}, {seconds} s"),
        "% of a core",
        "resident MB",
        "heap MB"
    );
    for ((name, pids), before) in groups.iter().zip(before) {
        let percent = (mean(pids, cpu_seconds) - before) / began.elapsed().as_secs_f64() * 100.0;
        let resident = mean(pids, |pid| megabytes(pid, "VmRSS:"));
        let heap = mean(pids, |pid| megabytes(pid, "RssAnon:"));
        println!("{name:<32} {percent:>12.2} {resident:>12.1} {heap:>12.1}");
    }
}

pub(crate) fn cpu_seconds(pid: u32) -> f64 {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("it runs");
    let fields = stat.rsplit_once(") ").expect("a name in parentheses").1.split(' ');
    // User and system time, in hundredths of a second.
    fields.skip(11).take(2).map(first_number).sum::<f64>() / 100.0
}

pub(crate) fn megabytes(pid: u32, field: &str) -> f64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    first_number(status.split_once(field).expect("the kernel has the field").1) * 1024.0 / 1e6
}

/// With the parts of sparse files that are not written yet.
fn file_megabytes(directory: &Path) -> f64 {
    first_number(&programs::succeed(Command::new("du").arg("-sb").arg(directory))) / 1e6
}

fn first_number(text: &str) -> f64 {
    text.split_whitespace().next().and_then(|word| word.parse().ok()).expect("a number")
}

fn curl(host: &Host) -> Command {
    let mut command = host.command("curl");
    command.args(["--silent", "--show-error", "--fail", "--noproxy", "*"]);
    command
}
