//! Between the wire and the core, both ways. What comes in is parsed once, and
//! an error names the field by its path: `spec.container.image: ...`. What goes
//! out cannot fail.
//!
//! Only this module knows both vocabularies; nothing is decided here.

mod assignment;
mod file;
mod generic;
mod network;
mod node;
mod object;
mod options;
mod policy;
pub mod spec;
mod stack;
mod state;
pub mod underlay;
pub mod user;

use controller_core::SpecError;

pub use self::assignment::assignments;
pub use self::assignment::peer;
pub use self::assignment::peers;
pub use self::file::file;
pub use self::file::file_kind;
pub use self::network::addresses;
pub use self::network::network;
pub use self::network::network_spec;
pub use self::node::clock_set;
pub use self::node::description;
pub use self::node::statuses;
pub use self::object::convergence;
pub use self::object::node;
pub use self::object::revisions;
pub use self::object::service;
pub use self::object::task;
pub use self::spec::container_from_wire;
pub use self::spec::port_from_wire;
pub use self::spec::service_spec;
pub use self::spec::to_wire as spec_to_wire;
pub use self::stack::commit;
pub use self::stack::difference;
pub use self::stack::stack;
pub use self::stack::stack_volume;
pub use self::state::availability;

/// The error for one field.
pub fn broken(field: impl Into<String>, rule: impl Into<String>) -> SpecError {
    SpecError { field: field.into(), rule: rule.into() }
}

/// The error for an enum value that this version does not know.
pub fn unknown(field: impl Into<String>, number: i32, what: &str) -> SpecError {
    broken(field, format!("{number} is no {what} this version knows"))
}
