//! The harness of the tests that need more than one crate: hosts made of
//! network namespaces, the real programs on them, a real registry, and a list
//! of everything that a container can leave behind on a host.
//!
//! A test starts a [`cluster::Cluster`], `ctl dev` ([`dev::Dev`]) or an agent alone ([`solo::Solo`]), and drives each as a
//! [`ctl::Ctl`]. If the test fails they print the events, and `tests/sandbox/run` prints the logs in its [`scratch`] folder.
//!
//! Deliberately absent: any fake. What a test can't have (root, a package) it
//! fails for, saying so.
#![forbid(unsafe_code)]

pub mod burst;
pub mod calls;
pub mod cgroups;
pub mod cluster;
pub mod controllers;
pub mod ctl;
pub mod databases;
pub mod dev;
pub mod disk;
pub mod host;
pub mod image;
pub mod inventory;
pub mod names;
pub mod node;
pub mod packages;
pub mod processes;
pub mod programs;
pub mod registry;
pub mod relay;
pub mod rng;
pub mod screen;
pub mod solo;
pub mod stand_ins;
pub mod trace;
pub mod trap;
pub mod user;
pub mod writer;

pub use testkit::{Scratch, scratch, suite, wait};
