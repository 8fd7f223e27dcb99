//! Between the wire and the core, both ways. What comes in is parsed once, and
//! an error names the field by its path: `spec.container.image: ...`. What goes
//! out cannot fail.
//!
//! Only this module knows both vocabularies; nothing is decided here.

mod assignment;
pub(crate) mod cluster_volume;
mod fabric;
mod file;
mod generic;
pub mod inventory;
mod load;
mod network;
mod node;
mod object;
mod options;
mod policy;
mod registry;
mod spec;
mod stack;
mod state;
pub(crate) mod underlay;

use controller_core::SpecError;

pub(crate) use self::registry::{registry_access, registry_token};
pub use self::{
    assignment::assignments,
    cluster_volume::{volume_assignments, volume_reports},
    node::statuses,
};
pub(crate) use self::{
    assignment::{peer, peers},
    fabric::{fabric, fabric_network},
    file::{file, file_kind},
    load::{load_query, load_sample},
    network::{addresses, network, network_spec},
    node::{clock_set, description},
    object::{convergence, node, revisions, service, task},
    spec::{container_from_wire, port_from_wire, service_spec, to_wire as spec_to_wire},
    stack::{difference, stack, stack_volume},
    state::availability,
};

/// The error for one field.
fn broken(field: impl Into<String>, rule: impl Into<String>) -> SpecError {
    SpecError { field: field.into(), rule: rule.into() }
}

fn unknown(field: impl Into<String>, number: i32, what: &str) -> SpecError {
    broken(field, format!("{number} is no {what} this version knows"))
}
