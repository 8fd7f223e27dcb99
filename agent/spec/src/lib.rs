//! What a container is asked to be.
#![forbid(unsafe_code)]
