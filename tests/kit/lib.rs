//! What the tests of all crates share. It depends on no crate of the product; the harness for whole programs is `itest`.
#![forbid(unsafe_code)]

mod scratch;
pub mod suite;
pub mod wait;

pub use scratch::{Scratch, scratch};
