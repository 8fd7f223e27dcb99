//! The calls with which users list routes and change their settings.

pub mod floating;
mod requests;
pub(crate) mod route;
