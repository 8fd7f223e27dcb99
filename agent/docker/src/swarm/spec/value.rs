//! Single values of a specification: Swarm's keywords and durations.

use container_spec::Invalid;
use proto::v1::service_spec::Mode;

use crate::error::ApiError;

/// In nanoseconds, Swarm's unit.
pub(super) const SECOND: u64 = 1_000_000_000;
pub(super) const MILLISECOND: u64 = 1_000_000;

/// Nanoseconds in a larger unit, rounded up.
pub(super) fn whole(field: &str, nanoseconds: u64, unit: u64) -> Result<u32, ApiError> {
    u32::try_from(nanoseconds.div_ceil(unit))
        .map_err(|_| ApiError::BadRequest(format!("{field} is too long")))
}

/// `None` for a part in which nothing is set.
pub(super) fn unless_empty<T: Default + PartialEq>(part: T) -> Option<T> {
    (part != T::default()).then_some(part)
}

pub(super) fn invalid(error: &Invalid) -> ApiError {
    ApiError::BadRequest(error.to_string())
}

/// Swarm's word for a value.
pub(in crate::swarm) fn word<T: Copy + PartialEq>(words: &[(&'static str, T)], value: T) -> &'static str {
    words.iter().find(|(_, known)| *known == value).map_or("", |(word, _)| word)
}

/// The value of one of Swarm's keywords. An empty string means the first, which is Swarm's default.
pub(in crate::swarm) fn choice<T: Copy>(
    field: &str,
    words: &[(&str, T)],
    given: &str,
) -> Result<T, ApiError> {
    let found = words.iter().find(|(word, _)| given.is_empty() || word.eq_ignore_ascii_case(given));
    found.map(|(_, value)| *value).ok_or_else(|| {
        let all: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
        ApiError::BadRequest(format!("invalid {field} {given:?}: expected one of {}", all.join(", ")))
    })
}

pub(in crate::swarm) fn is_job(mode: Mode) -> bool {
    matches!(mode, Mode::ReplicatedJob | Mode::GlobalJob)
}
