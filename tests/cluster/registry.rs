//! The cluster's own registry and its trust rules, used with real clients from a machine without an agent.

mod clients;
mod copies;
mod hosted;
mod protocol;
mod services;
mod trust;

use crate::shell::{Shell, hosts, with_cluster};
