//! Networks over several hosts: who reaches whom, by which name, and what of it holds while hosts come and go.

mod addresses;
mod away;
mod clones;
mod closed;
mod encrypted;
mod findings;
mod flapping;
mod fleet;
pub(crate) mod hosts;
mod lost;
mod mesh;
mod modes;
mod nat;
mod oracle;
mod readdressed;
mod rolling;
mod streams;
mod teams;
