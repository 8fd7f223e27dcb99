//! The terminal dashboard of `ctl top`.
//!
//! `feed` asks the cluster and sends updates. `app` is the state, which updates and keys change without any IO; `rows`
//! makes its tables and `draw` its screen. `session` owns the terminal, and connects the three.
#![forbid(unsafe_code)]

mod app;
mod draw;
mod feed;
mod pager;
mod rows;
mod session;
#[cfg(test)]
mod tests;
mod usage;

pub use session::{Options, run};
