//! One run from its seed to its end.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::queue::SECOND;
use crate::world::{Broken, World};

/// How long a cluster may take to come to rest after the last fault, in seconds.
const TIMEOUT: u64 = 240;

/// What became of a run.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Events that happened.
    pub(crate) events: u64,
    /// Entries that were committed.
    pub(crate) entries: u64,
    /// Seconds of simulated time.
    pub(crate) seconds: u64,
    /// Seconds that the cluster took to come to rest.
    pub(crate) restless: u64,
    /// Times that a controller began to lead.
    pub(crate) leaders: u64,
    /// Reads and changes of people that were answered.
    pub(crate) answers: u64,
    /// Faults by kind.
    pub(crate) faults: BTreeMap<&'static str, u64>,
    /// Deploys by outcome, starts of containers on volumes, and one-off commands.
    pub(crate) stacks: BTreeMap<&'static str, u64>,
    /// The rule that did not hold, if one did not.
    pub(crate) broken: Option<Broken>,
    /// What happened last; empty unless it was asked for.
    pub(crate) story: Vec<String>,
}

/// Runs the cluster of a seed. The story costs time; a run without it is the same run.
pub(crate) fn run(seed: u64, with_story: bool) -> Outcome {
    let mut world = World::new(seed, with_story);
    let played = catch_unwind(AssertUnwindSafe(|| play(&mut world)));
    let result = played.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let words = text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_default();
        Err(Broken::new("nothing panics", words))
    });
    if result.is_err() {
        world.tell_tasks();
    }
    let mut faults = BTreeMap::new();
    for strike in &world.plan.strikes {
        *faults.entry(strike.fault.kind()).or_default() += 1;
    }
    Outcome {
        events: world.queue.count,
        entries: world.judge.entries(),
        seconds: world.now / SECOND,
        restless: *result.as_ref().unwrap_or(&0),
        leaders: world.judge.terms,
        answers: world.judge.answers,
        faults,
        stacks: world.judge.stacks.counts,
        broken: result.err(),
        story: world.story.into_iter().flatten().collect(),
    }
}

/// Returns the seconds that the cluster took to come to rest.
fn play(world: &mut World) -> Result<u64, Broken> {
    world.found()?;
    let calm_from = world.plan.calm_from;
    let calm_from = world.plan.strikes.iter().map(|strike| strike.until).fold(calm_from, Ord::max);
    world.run(calm_from)?;
    world.tell(|| "--- calm".to_owned());
    let mut reasons: BTreeMap<String, u64> = BTreeMap::new();
    for second in 0..TIMEOUT {
        world.run(calm_from + (second + 1) * SECOND)?;
        let Some(reason) = world.unrest() else { return Ok(second + 1) };
        *reasons.entry(reason).or_default() += 1;
    }
    // The last reason may only be a write that is under way.
    let (why, _) = reasons.into_iter().max_by_key(|(_, count)| *count).unwrap_or_default();
    Err(Broken::new("a cluster comes to rest after its faults", why))
}
