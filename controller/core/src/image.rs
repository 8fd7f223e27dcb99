//! Images: the cluster's registry, trust rules, tags that services follow, and which nodes keep or share which image.

pub mod distribution;
pub mod follow;
pub(crate) mod health;
pub mod peers;
pub mod registry;
pub mod trust;
