//! An ordinary server: Debian with systemd as process 1, on which people install our packages and run databases.
//!
//! Each test has a machine of its own: the packages of the programs that were built for the tests, on a fresh copy of a Debian that
//! `tests/host/make` has made once. It has no way to the outside, so images come from archives.

mod guide;
mod machine;
mod node;
mod outside;
mod recovery;
mod release;
mod remote;
mod rootless;
mod start;
mod swarm;
mod swarm_tutorial;
mod transcript;
mod units;
mod upgrade;

use itest::packages::{NEXT, PACKAGES};
