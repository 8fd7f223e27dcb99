//! The calls with which users manage services, stacks, variables, secrets and configs.

pub(crate) mod file;
pub(crate) mod follow;
pub mod log;
mod one_off;
pub mod service;
pub mod stack;
mod start_check;
pub(crate) mod steer;
pub mod task;
mod variables;
pub mod watch;
