//! Networks over several hosts: who reaches whom, by which name, and what of it holds while hosts come and go.

mod addresses;
mod away;
mod encrypted;
mod flapping;
pub(crate) mod hosts;
mod lost;
mod mesh;
mod modes;
mod oracle;
mod rolling;
mod streams;
