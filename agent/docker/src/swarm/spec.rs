//! A service's specification, between Swarm's JSON (`model`) and the cluster's message. `service` converts the whole, and
//! the other files convert one part each.

mod container;
mod extra;
mod model;
mod mount;
mod names;
mod policy;
mod port;
mod sent;
mod service;
#[cfg(test)]
mod tests;
mod value;

pub(super) use self::container::image;
pub(super) use self::extra::add_label;
pub(super) use self::names::Names;
pub(super) use self::policy::placement_warnings;
pub(super) use self::port::choose_ports;
pub(super) use self::sent::{show, with_defaults};
pub(super) use self::service::{endpoint_ports, of_revision, parse, read};
pub(super) use self::value::{choice, is_job, word};
