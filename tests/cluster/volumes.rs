//! Cluster volumes, on three nodes and from a machine without an agent: moves, copies, failovers, backups and plugins.
//! `ROADSTEAD_ROUNDS` repeats the moves and the power cuts so often.

mod backup_commands;
mod backups;
mod containers;
mod databases;
mod deploy_snapshots;
mod drill;
mod failover;
mod freezes;
mod identity;
mod lost_hosts;
mod mounts;
mod moves;
mod old_disk;
mod owners;
mod passwords;
mod plugins;
mod recovery;
mod reflinks;
mod repositories;
mod restorable;
mod short_disk;
mod snapshots;
mod start_checks;
mod sweep;
mod transfers;
mod undo;
mod writer;

use crate::app::{App, TASK, TIMEOUT, on_disks, on_nodes, on_xfs, rounds};
