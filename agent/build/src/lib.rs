//! The image builder. It speaks BuildKit's protocol, and every build takes one road:
//!
//! ```text
//! Dockerfile ─▶ language ─▶ plan ─┐
//! frontend image, LLB client ─────┴─▶ LLB ─▶ graph ─▶ solve ─▶ export
//! ```
//!
//! `language`, `plan` and `graph` are pure. `frontend` gives the planner what it asks for, or runs a frontend image. `solve`
//! runs steps in containers of the engine, unless `cache` has their result. Clients call `api`, and are called back over
//! their `session` for files, secrets and logins. `classic` is for clients that have no session.
#![forbid(unsafe_code)]

mod api;
mod builder;
mod cache;
mod classic;
mod error;
mod export;
mod frontend;
mod graph;
mod history;
mod language;
mod options;
mod plan;
mod progress;
mod scratch;
mod session;
mod solve;
mod store;

pub use builder::Builder;
pub use classic::Classic;
pub use error::Error;

/// No data behind our locks is invalid between two statements, so a panic elsewhere poisons nothing.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
