//! Endurance: containers are run, attached to, entered and removed over and over through the agent's API, and
//! agent and keeper hold afterwards what they held before: descriptors, threads, memory, files. A few hundred
//! rounds in `make stress`; `make soak` sets SOAK_CYCLES to 10,000. And when nothing happens they do nothing.

mod client;
mod footprint;

use std::collections::HashMap;
use std::ffi::OsString;
use std::time::{Duration, Instant};

use client::Client;
use footprint::Footprint;
use itest::host::Host;
use itest::solo::Solo;
use itest::{inventory, wait};

use crate::{SOON, scratch};

/// Cycles in `make stress`.
const FEW: usize = 150;
/// Cycles before the first look, so many at a time: what is kept, such as the last events and some connections to
/// the keeper, is bounded, and there is as much of it as there can be after these.
const BEFORE: (usize, usize) = (240, 16);
/// Cycles that are under way at a time.
const BESIDE: usize = 3;
/// Until threads that had nothing to do for 10 s have ended.
const SETTLED: Duration = Duration::from_millis(11_500);
/// What memory may differ by between two looks without anybody having kept anything, in KiB.
const NOISE_KIB: usize = 768;
/// What it may grow by in 1,000 cycles, in KiB.
const GROWTH_KIB: usize = 24;
/// The heap also grows by a few steps of 512 KiB, the size of sled's write buffers, and at no predictable time. Only a
/// leak grows in each of this many attempts.
const MAX_ATTEMPTS: usize = 3;

#[test]
fn descriptors_threads_memory_and_files_do_not_grow_with_use() {
    let cycles = std::env::var("SOAK_CYCLES").ok().and_then(|text| text.parse().ok()).unwrap_or(FEW);
    let scratch = scratch();
    let host = Host::new("soak");
    let solo = Solo::start(&host, scratch.path());
    let client = Client::new(&solo);
    client.cycles(BEFORE.0, BEFORE.1);
    client.cycles(cycles / 10, BESIDE);
    std::thread::sleep(SETTLED);
    let mut before = Footprint::of(&solo);
    let empty = inventory::of(&host, scratch.path());
    for attempt in 1..=MAX_ATTEMPTS {
        let after = soak(&solo, &client, cycles, &before);
        let grown = after.memory_grown_since(&before, NOISE_KIB + GROWTH_KIB * cycles / 1000);
        if grown.is_empty() {
            break;
        }
        assert!(attempt < MAX_ATTEMPTS, "memory grew {attempt} times in a row: {}", grown.join("\n"));
        before = after;
    }
    let left = inventory::added(&empty, &inventory::of(&host, scratch.path()));
    assert!(left.is_empty(), "left on the host: {left}");
}

/// Runs the cycles, and waits until descriptors, threads and files are given back; in ten rounds if they are many.
fn soak(solo: &Solo<'_>, client: &Client, cycles: usize, before: &Footprint) -> Footprint {
    let rounds = if cycles > 1000 { 10 } else { 1 };
    let mut now = before.clone();
    eprintln!("{:>6} cycles: {now}", 0);
    for round in 1..=rounds {
        let begun = Instant::now();
        client.cycles(cycles / rounds, BESIDE);
        let done = round * (cycles / rounds);
        let rate = (cycles / rounds) as f64 / begun.elapsed().as_secs_f64();
        now = wait::until(&format!("all is given back after {done} cycles"), SOON, || {
            let now = Footprint::of(solo);
            let grown = now.grown_since(before);
            if grown.is_empty() { Ok(now) } else { Err(grown.join("\n")) }
        });
        eprintln!("{done:>6} cycles: {now}; {rate:.0}/s");
    }
    now
}

/// How often each thread of a process has gone to sleep, by thread id. Sled's are left out: each wakes once a second,
/// and their number varies.
fn sleeps(pid: u32) -> HashMap<OsString, u64> {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("it runs").flatten();
    let of = |thread: std::fs::DirEntry| {
        let status = std::fs::read_to_string(thread.path().join("status")).ok()?;
        if status.starts_with("Name:\tsled-io") {
            return None;
        }
        let line = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"))?;
        Some((thread.file_name(), line.trim().parse().ok()?))
    };
    threads.filter_map(of).collect()
}

/// Compares thread by thread: one that exits in between would take its whole count out of a sum.
fn sleeps_since(pid: u32, before: &HashMap<OsString, u64>) -> u64 {
    sleeps(pid).iter().map(|(thread, count)| count - before.get(thread).unwrap_or(&0)).sum()
}

#[test]
fn nobody_wakes_up_while_nothing_happens() {
    let scratch = scratch();
    let host = Host::new("idle");
    let solo = Solo::start(&host, scratch.path());
    solo.ctl(&["container", "run", "-d", "roadstead/hello"]);
    // Records are written half a second later, threads that were needed end after ten.
    std::thread::sleep(SETTLED);
    let both = [solo.agent_pid(), solo.keeper_pid()];
    let begun = Instant::now();
    let before = both.map(sleeps);
    std::thread::sleep(Duration::from_secs(5));
    let [agent, keeper] = [0, 1].map(|which| sleeps_since(both[which], &before[which]));
    let seconds = begun.elapsed().as_secs();
    eprintln!("in {seconds} s the agent slept {agent} times, the keeper {keeper}");
    assert_eq!(keeper, 0, "the keeper has nothing to wake up for");
    // Log compression and the pool of network namespaces check every 2 s, which takes up to six wake-ups.
    assert!(agent <= 4 * seconds, "the agent slept {agent} times in {seconds} s");
}
