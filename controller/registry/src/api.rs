//! The calls with which users manage the registry and the trust rules.

pub(crate) mod registry;
pub mod trust;
