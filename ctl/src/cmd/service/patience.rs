//! The library's helpers for watches, under the names that `remove.rs` uses.

pub(in crate::cmd) use ctl_client::follow::{
    connection_lost as broken, retry_watch as watch_again, watch_ended as ended,
};
