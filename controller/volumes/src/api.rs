//! The calls with which users manage cluster volumes and backups.

pub mod backup;
pub mod cluster_volume;
pub mod data;
pub mod deploy_snapshot;
pub mod reach;
