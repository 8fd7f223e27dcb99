//! The calls with which users list routes and change their settings.

pub mod floating;
pub(crate) mod route;
