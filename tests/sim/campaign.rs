//! Many seeds, on all cores, and what came of them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use crate::run::run;
use crate::world::Broken;

/// What many runs came to.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// Seeds that were run.
    pub(crate) seeds: u64,
    /// Events that happened.
    pub(crate) events: u64,
    /// Entries that were committed.
    pub(crate) entries: u64,
    /// Seconds of simulated time.
    pub(crate) seconds: u64,
    /// The most seconds that a cluster took to come to rest after its last fault.
    pub(crate) restless: u64,
    /// Times that a controller began to lead.
    pub(crate) leaders: u64,
    /// Reads and changes of people that were answered.
    pub(crate) answers: u64,
    /// Faults by kind.
    pub(crate) faults: BTreeMap<&'static str, u64>,
    /// Deploys by outcome, starts of containers on volumes, and one-off commands.
    pub(crate) stacks: BTreeMap<&'static str, u64>,
    /// Seeds that broke a rule, and which.
    pub(crate) broken: BTreeMap<u64, Broken>,
}

impl Tally {
    fn add(&mut self, other: Self) {
        self.seeds += other.seeds;
        self.events += other.events;
        self.entries += other.entries;
        self.seconds += other.seconds;
        self.restless = self.restless.max(other.restless);
        self.leaders += other.leaders;
        self.answers += other.answers;
        other.faults.into_iter().for_each(|(kind, count)| *self.faults.entry(kind).or_default() += count);
        other.stacks.into_iter().for_each(|(kind, count)| *self.stacks.entry(kind).or_default() += count);
        self.broken.extend(other.broken);
    }
}

/// Runs these seeds. With `first_only` it ends soon after the first broken rule.
pub(crate) fn campaign(seeds: Range<u64>, first_only: bool) -> Tally {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicU64::new(seeds.end);
    let work = || {
        let mut tally = Tally::default();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= stop.load(Ordering::Relaxed) {
                return tally;
            }
            let outcome = run(seed, false);
            if outcome.broken.is_some() && first_only {
                stop.store(0, Ordering::Relaxed);
            }
            tally.add(Tally {
                seeds: 1,
                events: outcome.events,
                entries: outcome.entries,
                seconds: outcome.seconds,
                restless: outcome.restless,
                leaders: outcome.leaders,
                answers: outcome.answers,
                faults: outcome.faults,
                stacks: outcome.stacks,
                broken: outcome.broken.map(|broken| (seed, broken)).into_iter().collect(),
            });
        }
    };
    let mut all = Tally::default();
    thread::scope(|scope| {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            match worker.join() {
                Ok(tally) => all.add(tally),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
    });
    all
}
