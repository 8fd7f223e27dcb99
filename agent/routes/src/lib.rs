//! Routes on this host: starts and configures the router process (`agent_router`), and holds floating addresses.
#![forbid(unsafe_code)]

pub mod floating;
pub mod requests;
pub mod router;
