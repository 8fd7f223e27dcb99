//! What brings the programs to hosts: the Helm chart, rendered by Helm itself, held against the schemas of Kubernetes' API, and
//! installed on a Kubernetes of one node; and the Debian packages, installed, used and purged.
//!
//! Deliberately absent: systemd as process 1, which `tests/host` has.

mod chart;
mod commands;
mod guide;
mod linking;
mod packages;
mod workstation;

use itest::packages::root;
