//! Several controllers, one cluster: they come and go, and what was promised holds.

mod failover;
mod full_disk;
mod init;
mod lock;
mod membership;
mod power;
mod recover;
mod rotation;
mod rotation_killed;
mod secrets;
mod users;

use std::sync::atomic::{AtomicBool, Ordering};

/// The arguments that make a service without tasks: one change of the state.
fn create(name: &str) -> [&str; 8] {
    ["service", "create", "--detach", "--replicas", "0", "--name", name, "roadstead/hello"]
}

/// Tells writers to stop when it is dropped, also by a panic: the scope of their threads waits for them.
struct Stopping<'a>(&'a AtomicBool);

impl Drop for Stopping<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
