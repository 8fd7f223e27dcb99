//! The wires between machines: which are cut, in which direction, and what the weather does to messages.

use std::collections::BTreeSet;

use crate::queue::{MS, Time};
use itest::rng::Rng;

/// A machine on the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// A controller.
    Member(usize),
    /// A host with an agent.
    Host(usize),
    /// Somebody's laptop.
    Operator(usize),
}

/// All of it.
#[derive(Debug)]
pub(crate) struct Network {
    /// Directions in which nothing passes.
    cut: BTreeSet<(Place, Place)>,
    /// Longest delay of a message.
    pub(crate) delay: Time,
    /// Messages in a hundred that are lost.
    pub(crate) loss: u64,
    /// Messages in a hundred that come twice.
    pub(crate) repeats: u64,
}

/// A network in order.
pub(crate) const CALM: (Time, u64, u64) = (MS, 0, 0);

impl Network {
    /// All wires whole.
    pub(crate) fn new() -> Self {
        Self { cut: BTreeSet::new(), delay: CALM.0, loss: CALM.1, repeats: CALM.2 }
    }

    /// Cuts one direction.
    pub(crate) fn cut(&mut self, from: Place, to: Place) {
        self.cut.insert((from, to));
    }

    /// Mends it.
    pub(crate) fn mend(&mut self, from: Place, to: Place) {
        self.cut.remove(&(from, to));
    }

    /// Whether anything gets there.
    pub(crate) fn passes(&self, from: Place, to: Place) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Whether a connection can exist.
    pub(crate) fn connects(&self, one: Place, other: Place) -> bool {
        self.passes(one, other) && self.passes(other, one)
    }

    /// How long a message takes now.
    pub(crate) fn delay(&self, rng: &mut Rng) -> Time {
        rng.between(MS / 10, self.delay)
    }
}
