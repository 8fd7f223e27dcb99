//! A whole cluster as a function of a seed: controllers, hosts, people, the network between them and everything that
//! goes wrong with it, in one thread and without a clock.
//!
//! ```text
//!   seed ──► Plan (size, faults) ──► World: one queue of events, in order of time
//!                                      │
//!        real: Consensus, apply, Control, convert,     played: network, disk, clock, containers,
//!              deploys, the agent's task machine               and what threads and tasks do between them
//!                                      │
//!                                      └──► Judge after every entry; rest after the last fault
//! ```
//!
//! A run that breaks a rule is repeated with its story: the same seed gives the same events.
//!
//! Deliberately absent: sockets, files, threads and sleeping; those are the business of `tests/cluster`.
//!
//! `sim SEEDS [FIRST]` runs so many seeds and prints what came of them; a broken rule is told with its story.
//! `sim story SEED` tells the story of one. `sim first SEEDS` ends with the first broken rule, in one line.
//! `sim days SEEDS [FIRST]` plays a [`day`] of traffic for each seed, and `sim registry SEEDS [FIRST]` the life of a
//! [`registry`]. `sim git SEEDS [FIRST]` plays pushes and pull requests of a stack that follows [`git`].
//! `sim recovery SEEDS [FIRST]` and `sim losses SEEDS [FIRST]` play restores and partial losses: see [`recovery`].

mod calm;
mod campaign;
mod day;
mod disk;
mod event;
mod git;
mod host;
mod judge;
mod member;
mod network;
mod people;
mod plan;
mod queue;
mod recovery;
mod registry;
mod run;
mod strike;
mod wire;
mod world;

use std::process::ExitCode;
use std::time::Instant;

use crate::campaign::campaign;
use crate::run::run;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let number = |at: usize| words.get(at).and_then(|word| word.parse::<u64>().ok());
    match words.first().map(String::as_str) {
        Some("story") => tell(number(1).unwrap_or(1)),
        Some("days") => days(number(1).unwrap_or(10), number(2).unwrap_or(1)),
        Some("git") => pushes(number(1).unwrap_or(100), number(2).unwrap_or(1)),
        Some("recovery") => recoveries(recovery::play, number(1).unwrap_or(200), number(2).unwrap_or(1)),
        Some("losses") => {
            recoveries(recovery::partial_loss::play, number(1).unwrap_or(200), number(2).unwrap_or(1))
        }
        Some("registry") => registries(number(1).unwrap_or(100), number(2).unwrap_or(1)),
        Some("first") => {
            let tally = campaign(1..1 + number(1).unwrap_or(1000), true);
            match tally.broken.first_key_value() {
                Some((seed, broken)) => {
                    println!("{seed}\t{}", broken.rule);
                    ExitCode::FAILURE
                }
                None => ExitCode::SUCCESS,
            }
        }
        _ => many(number(0).unwrap_or(1000), number(1).unwrap_or(1)),
    }
}

fn days(count: u64, first: u64) -> ExitCode {
    for seed in first..first + count {
        match day::play(seed) {
            Ok(records) => records.iter().for_each(|record| println!("day {seed}, {record}")),
            Err(broken) => {
                println!("{seed}\t{broken}");
                return ExitCode::FAILURE;
            }
        }
    }
    ExitCode::SUCCESS
}

fn registries(count: u64, first: u64) -> ExitCode {
    let played = (first..first + count)
        .map(|seed| registry::play(seed).inspect_err(|broken| println!("{seed}\t{broken}")));
    let Ok(replaced) = played.sum::<Result<usize, _>>() else { return ExitCode::FAILURE };
    println!("{count} registries kept their images; {replaced} copies were replaced");
    ExitCode::SUCCESS
}

fn pushes(count: u64, first: u64) -> ExitCode {
    let played =
        (first..first + count).map(|seed| git::play(seed).inspect_err(|broken| println!("{seed}\t{broken}")));
    let Ok(runs) = played.sum::<Result<u64, _>>() else { return ExitCode::FAILURE };
    println!("{count} stacks and their previews ended at their newest commits, after {runs} runs");
    ExitCode::SUCCESS
}

fn tell(seed: u64) -> ExitCode {
    let outcome = run(seed, true);
    outcome.story.iter().for_each(|line| println!("{line}"));
    match outcome.broken {
        Some(broken) => {
            println!("seed {seed} breaks a rule: {broken}");
            ExitCode::FAILURE
        }
        None => ExitCode::SUCCESS,
    }
}

fn many(count: u64, first: u64) -> ExitCode {
    let begun = Instant::now();
    let tally = campaign(first..first + count, false);
    let took = begun.elapsed().as_secs_f64();
    println!("{:>9} seeds in {took:.1} s", tally.seeds);
    println!("{:>9} hours of simulated time", tally.seconds / 3600);
    println!("{:>9} events", tally.events);
    println!("{:>9} entries committed", tally.entries);
    println!("{:>9} times a controller began to lead", tally.leaders);
    println!("{:>9} answers checked", tally.answers);
    println!("{:>9} seconds at most until a cluster was at rest", tally.restless);
    tally.stacks.iter().chain(&tally.faults).for_each(|(kind, count)| println!("{count:>9} {kind}"));
    println!("{:>9} broken rules", tally.broken.len());
    for (seed, broken) in &tally.broken {
        println!("seed {seed}: {broken}");
    }
    match tally.broken.first_key_value() {
        Some((seed, _)) => {
            println!("\nThe first one:");
            tell(*seed)
        }
        None => ExitCode::SUCCESS,
    }
}

/// Plays restores, removals and lost disks, until a seed breaks a rule.
fn recoveries(play: fn(u64) -> recovery::Outcome, count: u64, first: u64) -> ExitCode {
    for seed in first..first + count {
        if let Err((broken, story)) = play(seed) {
            println!("{}\n{seed}\t{broken}", story.join("\n"));
            return ExitCode::FAILURE;
        }
    }
    println!("{count} clusters kept their data through restores, removals and lost disks");
    ExitCode::SUCCESS
}
