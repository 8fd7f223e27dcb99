//! How much is asked of the kernel for a container's whole life, counted: counts do not depend on the machine's mood.
//! Each ceiling is what holds today with a little room for events that arrive one by one instead of together; a change that
//! needs more must say so here.

use std::time::{Duration, Instant};

use itest::calls::{Attached, Calls};
use itest::host::Host;
use itest::image;
use itest::registry::{ADDRESS, Registry};
use itest::solo::Solo;
use itest::{inventory, wait};

use crate::{SOON, scratch};

/// Ceilings for one life, on a host with ten hierarchies of cgroups (version 2 alone is one): of the keeper with the
/// child up to its program, and with the agent.
const KEEPER: u64 = 450;
/// For each network that the pool prepares, the agent also reads how much memory is available.
const ALL: u64 = 800;
/// Calls that wait for the disk.
const SYNCS: [&str; 3] = ["fsync", "fdatasync", "syncfs"];
/// Lives under strace.
const LIVES: u64 = 8;

/// How threads wait for each other depends on how slow tracing makes them, and a debug build asks for the flags of each
/// descriptor before it closes it: neither counts.
const UNCOUNTED: [&str; 6] =
    ["futex", "epoll_wait", "epoll_pwait", "sched_yield", "restart_syscall", "fcntl"];
/// Calls that start a thread. How many threads the agent needs depends on how busy the machine is.
const OF_THREADS: [&str; 8] = [
    "clone3",
    "gettid",
    "mprotect",
    "rseq",
    "rt_sigprocmask",
    "sched_getaffinity",
    "set_robust_list",
    "sigaltstack",
];

/// How often was asked, per life.
fn per_life(calls: &Calls) -> u64 {
    (calls.all() - calls.of(&UNCOUNTED) - calls.of(&OF_THREADS)) / LIVES
}

/// Calls of programs while `ctl` makes containers live and die, one after the other, and for how long they were counted.
fn count(host: &Host, solo: &Solo<'_>, programs: &[u32], image: &str) -> (Calls, Duration) {
    // What is done once, and the networks in stock.
    let removed = run_and_remove(solo, image, 4);
    wait::closely("the pool is full", SOON, || is_stocked(host, solo, &removed));

    let begun = Instant::now();
    let attached = Attached::to(solo.root(), programs);
    let removed = run_and_remove(solo, image, LIVES);

    // What is removed after the answer belongs to the life.
    wait::closely("the pool is full again", SOON, || is_stocked(host, solo, &removed));
    std::thread::sleep(Duration::from_millis(300));
    (attached.end(), begun.elapsed())
}

/// Runs so many throw-away containers, one after the other, and returns their IDs.
fn run_and_remove(solo: &Solo<'_>, image: &str, containers: u64) -> Vec<String> {
    let dir = scratch();
    let mut ids = Vec::new();
    for number in 0..containers {
        let cidfile = dir.path().join(number.to_string());
        solo.ctl(&["container", "run", "--rm", "--cidfile", cidfile.to_str().unwrap(), image, "/bin/true"]);
        ids.push(std::fs::read_to_string(cidfile).unwrap().trim().to_owned());
    }
    ids
}

/// Whether the pool has its four networks. That of a removed container stays for a moment, and is none of them.
fn is_stocked(host: &Host, solo: &Solo<'_>, removed: &[String]) -> Result<(), String> {
    let found = networks(host, solo);
    let has_leftover = removed.iter().any(|id| found.contains(&format!("netns {id}")));

    // A namespace and an interface each.
    if found.len() == 8 && !has_leftover { Ok(()) } else { Err(format!("{found:?}")) }
}

#[test]
fn a_throw_away_container_costs_one_clone_one_exec_and_no_wait_for_the_disk() {
    let dir = scratch();
    let host = Host::new("speed");
    let registry = Registry::start(&host, dir.path());
    registry.push("speed", "1", &image::busybox(&["true"]));
    let solo = Solo::start_with(&host, dir.path(), &["--network-pool", "4"]);
    let image = format!("{ADDRESS}/speed:1");

    let (keeper, _) = count(&host, &solo, &[solo.keeper_pid()], &image);
    let (all, counted_for) = count(&host, &solo, &[solo.agent_pid(), solo.keeper_pid()], &image);
    let half_seconds = u64::try_from(counted_for.as_millis() / 500 + 1).expect("a test is short");
    println!("keeper {}: {keeper:?}\nall {}: {all:?}", per_life(&keeper), per_life(&all));
    assert!(per_life(&keeper) > 100, "strace saw too little: {keeper:?}");
    assert!(per_life(&keeper) <= KEEPER, "{} calls of keeper and child: {keeper:?}", per_life(&keeper));
    assert!(per_life(&all) <= ALL, "{} calls of agent, keeper and child: {all:?}", per_life(&all));
    for (calls, whose) in [(&keeper, "keeper"), (&all, "all")] {
        assert_eq!(calls.of(&["execve", "execveat"]), LIVES, "{whose}: {calls:?}");
        assert_eq!(calls.of(&["fork", "vfork"]), 0, "{whose}: {calls:?}");
    }
    // The agent starts threads: with clone3 under glibc, with clone under musl.
    assert_eq!(keeper.of(&["clone", "clone3"]), LIVES, "{keeper:?}");
    assert_eq!(keeper.of(&SYNCS), 0, "{keeper:?}");
    // The records' own writer comes round every half second, whoever lives.
    assert!(all.of(&SYNCS) <= half_seconds.max(LIVES / 2), "{all:?}");
}

fn networks(host: &Host, solo: &Solo<'_>) -> Vec<String> {
    let is_network = |line: &String| line.starts_with("netns ") || line.starts_with("link rs");
    inventory::of(host, solo.root()).into_iter().filter(is_network).collect()
}

#[test]
fn networks_in_stock_are_named_swept_after_a_crash_and_gone_with_the_agent() {
    let dir = scratch();
    let host = Host::new("stock");
    let mut solo = Solo::start_with(&host, dir.path(), &["--network-pool", "3"]);
    assert_eq!(networks(&host, &solo), Vec::<String>::new(), "an agent that starts nothing keeps nothing");
    solo.ctl(&["container", "run", "--detach", "--name", "one", "roadstead/hello"]);
    let stocked = |solo: &Solo<'_>, containers: usize| {
        wait::until("three are in stock", SOON, || {
            let found = networks(&host, solo);
            // A namespace and an interface each.
            if found.len() == 2 * (3 + containers) { Ok(()) } else { Err(format!("{found:?}")) }
        });
    };
    stocked(&solo, 1);
    solo.ctl(&["container", "run", "--detach", "--name", "two", "roadstead/hello"]);
    stocked(&solo, 2);
    solo.kill_agent();
    solo.start_again();
    let after = networks(&host, &solo);
    assert_eq!(after.len(), 4, "what was in stock is swept, what is used stays: {after:?}");
    solo.ctl(&["container", "rm", "--force", "one", "two"]);
    assert_eq!(networks(&host, &solo), Vec::<String>::new());
    solo.stop();
}

#[test]
fn a_throw_away_container_outlives_a_crash_of_the_agent_that_comes_at_once() {
    let dir = scratch();
    let host = Host::new("fleeting");
    let mut solo = Solo::start(&host, dir.path());
    // Faster than the records' writer, which comes round every half second.
    solo.ctl(&["container", "run", "--detach", "--rm", "--name", "one", "roadstead/hello"]);
    solo.kill_agent();
    solo.start_again();
    let listed = solo.json(&["container", "ls"]);
    assert_eq!(listed[0]["name"], "one", "{listed}");
    solo.ctl(&["container", "stop", "--time", "0", "one"]);
    wait::until("it is removed", SOON, || {
        let listed = solo.json(&["container", "ls", "--all"]);
        if listed.as_array().is_some_and(Vec::is_empty) { Ok(()) } else { Err(listed.to_string()) }
    });
    assert_eq!(inventory::cgroups(solo.root()).processes(), []);
}

#[test]
fn a_throw_away_container_that_was_renamed_has_its_new_name_after_a_crash() {
    let dir = scratch();
    let host = Host::new("renamed");
    let mut solo = Solo::start(&host, dir.path());
    solo.ctl(&["container", "run", "--detach", "--rm", "--name", "one", "roadstead/hello"]);
    solo.ctl(&["container", "rename", "one", "two"]);
    solo.kill_agent();
    solo.start_again();
    let listed = solo.json(&["container", "ls"]);
    assert_eq!(listed[0]["name"], "two", "{listed}");
    solo.ctl(&["container", "rm", "--force", "two"]);
    solo.kill_agent();
    solo.start_again();
    let listed = solo.json(&["container", "ls", "--all"]);
    assert_eq!(listed, serde_json::json!([]));
}

#[test]
fn only_a_root_that_nobody_needs_after_a_power_cut_is_volatile() {
    let dir = scratch();
    let host = Host::new("volatile");
    let solo = Solo::start(&host, dir.path());
    let ctl = |line: &str| solo.ctl(&line.split_whitespace().collect::<Vec<_>>());
    for (name, flags) in [("kept", ""), ("with-data", "--rm -v data:/data"), ("disposable", "--rm")] {
        ctl(&format!("run -d --name {name} {flags} -v /bin/busybox:/busybox:ro roadstead/hello"));
        ctl(&format!("exec {name} /busybox touch /written"));
        ctl(&format!("restart --time 0 {name}"));
        let mounts = ctl(&format!("exec {name} /busybox cat /proc/mounts /written"));
        assert_eq!(mounts.contains("volatile"), name == "disposable", "{mounts}");
    }
}
