//! The client library of Roadstead.
#![forbid(unsafe_code)]
