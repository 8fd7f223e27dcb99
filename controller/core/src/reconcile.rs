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

use crate::command::plan::Outcome;
use crate::ids::Ids;
use crate::time::Timestamp;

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
