//! The parts of a node's assignments that configure its router.

pub mod floating;
pub mod routing;
mod served;
