//! What a container is asked to be.
#![forbid(unsafe_code)]

mod error;
pub mod health;

pub use error::Invalid;
