//! The options of a service's containers. The core keeps them as text: the hexadecimal form of the message, whose bytes are
//! the same for equal options. They are checked before they are proposed, never when the log is applied, because the log
//! may hold options that an earlier version accepted.

use std::sync::Arc;

use container_spec::task::TaskOptions;
use controller_core::{ServiceSpec, SpecError};
use prost::Message as _;
use proto::v1;

use super::{broken, spec};

pub(super) fn from_wire(options: Option<&v1::TaskOptions>) -> Arc<str> {
    options.map(|options| hex::encode(options.encode_to_vec())).unwrap_or_default().into()
}

/// Damaged text becomes options that agents and [`check`] refuse: a task must not run without its confinement, and the
/// service must stay listed, so that it can be rolled back or removed.
pub(super) fn to_wire(text: &str) -> Option<v1::TaskOptions> {
    (!text.is_empty()).then(|| decode(text).unwrap_or_else(v1::TaskOptions::damaged))
}

fn decode(text: &str) -> Option<v1::TaskOptions> {
    v1::TaskOptions::decode(hex::decode(text).ok()?.as_slice()).ok()
}

/// Refuses options that every node would refuse. Those that the service had `before` pass, so that it can be scaled.
///
/// # Errors
/// The first option that breaks a rule.
pub(crate) fn check(wanted: &ServiceSpec, before: Option<&ServiceSpec>) -> Result<(), SpecError> {
    let limits = wanted.container.limits;
    let is_same =
        |old: &ServiceSpec| old.container.limits == limits && decode(&old.options) == decode(&wanted.options);
    if before.is_some_and(is_same) {
        return Ok(());
    }
    TaskOptions::try_from(to_wire(&wanted.options).unwrap_or_default())
        .and_then(|options| options.validate(&spec::resources_to_wire(limits).into()))
        .map_err(|error| broken("spec.options", error.to_string()))
}
