//! The calls with which users rotate the cluster's root certificate and lock its keys.

mod key_lock;
mod root;
