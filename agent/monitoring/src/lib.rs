//! Monitoring on this host: samples of usage and load for the controller, and Prometheus metrics.
#![forbid(unsafe_code)]

pub mod prometheus;
pub mod usage;
