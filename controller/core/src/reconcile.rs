//! The reconcilers: each compares what is wanted with what is, in one `plan` function.
//!
//! They run in a fixed order over the services that were touched, each seeing what the ones before it decided:
//! `volumes`, `joined`, `update`, `drain`, `replicated`, `restart`, `job`, `reaper`; `node_health` comes before all of them, the
//! scheduler after.

pub mod drain;
pub mod job;
pub mod joined;
pub mod node_health;
pub mod reaper;
mod replace;
pub mod replicated;
pub mod restart;
mod scheduled;
mod slot;
pub mod update;
pub mod volumes;

pub use self::slot::View;
use crate::{command::Change, ids::Ids, time::Timestamp};

/// What a reconciler decided about one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// In the order they are to be carried out.
    pub changes: Vec<Change>,
    /// When it has to look again although nothing was touched.
    pub due: Option<Timestamp>,
}

impl Outcome {
    pub(crate) fn look_again(&mut self, at: Timestamp) {
        self.due = Some(self.due.map_or(at, |due| due.min(at)));
    }
}

/// A reconciler of services.
pub type Reconciler = fn(&View, Timestamp, &mut Ids) -> Outcome;

/// In the order they run.
pub const RECONCILERS: [Reconciler; 8] = [
    volumes::plan,
    joined::plan,
    update::plan,
    drain::plan,
    replicated::plan,
    restart::plan,
    job::plan,
    reaper::plan,
];
