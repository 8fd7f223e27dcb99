//! Follows a service: until it has converged, or for its logs. Controllers push the changes and decide the outcome, so
//! dropping one of these futures changes nothing in the cluster.

mod last_log_lines;
mod logs;
mod reconnect;
pub mod service;

pub use self::last_log_lines::last_log_lines;
pub use self::logs::logs;
pub use self::reconnect::{connection_lost, retry_watch, watch_ended};
pub use self::service::{Change, convergence};
