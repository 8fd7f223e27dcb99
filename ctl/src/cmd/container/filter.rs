//! `--filter KEY=VALUE` of lists and prunes. The agent checks the keys of lists.

use std::collections::HashMap;

use proto::v1;

use crate::error::{CommandError, Kind};
use crate::moment;
use crate::output::time;

/// A condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::cmd) struct Filter {
    pub(in crate::cmd) key: String,
    pub(in crate::cmd) value: String,
}

impl Filter {
    /// The value as a time, in milliseconds since 1970; a duration counts back from `now_ms`.
    pub(in crate::cmd) fn time_ms(&self, now_ms: u64) -> Result<u64, CommandError> {
        let time_ns = moment::parse(&self.value, now_ms.saturating_mul(1_000_000));
        Ok(time_ns.map_err(|reason| CommandError::new(Kind::Usage, reason))? / 1_000_000)
    }
}

impl From<Filter> for v1::Filter {
    fn from(filter: Filter) -> Self {
        Self { key: filter.key, value: filter.value }
    }
}

/// Reads `KEY=VALUE`.
///
/// # Errors
/// When there is no key or no `=`.
pub(in crate::cmd) fn parse(text: &str) -> Result<Filter, String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => {
            Ok(Filter { key: key.trim().to_ascii_lowercase(), value: value.trim().to_owned() })
        }
        _ => Err(format!("{text:?} is not a filter; expected KEY=VALUE, for example status=exited")),
    }
}

/// Filters as the agent takes them: at most one `until`, the earliest, in milliseconds since 1970.
///
/// # Errors
/// When the value of an `until` is no time.
pub(in crate::cmd) fn for_agent(given: Vec<Filter>) -> Result<Vec<v1::Filter>, CommandError> {
    let until =
        earliest_until(&given)?.map(|ms| v1::Filter { key: "until".to_owned(), value: ms.to_string() });
    Ok(given.into_iter().filter(|filter| filter.key != "until").map(Into::into).chain(until).collect())
}

fn earliest_until(filters: &[Filter]) -> Result<Option<u64>, CommandError> {
    let times =
        filters.iter().filter(|filter| filter.key == "until").map(|until| until.time_ms(time::now_ms()));
    Ok(times.collect::<Result<Vec<_>, _>>()?.into_iter().min())
}

/// Whether `labels` has `wanted`, which is `KEY` or `KEY=VALUE`.
pub(in crate::cmd) fn has_label(labels: &HashMap<String, String>, wanted: &str) -> bool {
    match wanted.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|actual| actual == value),
        None => labels.contains_key(wanted),
    }
}

/// The request to prune the containers that match all filters.
///
/// # Errors
/// When a filter is none of `until`, `label` and `label!`.
pub(in crate::cmd) fn prune_containers(
    filters: &[Filter],
) -> Result<v1::PruneContainersRequest, CommandError> {
    let mut request = v1::PruneContainersRequest { until_ms: earliest_until(filters)?, ..Default::default() };
    for filter in filters {
        match filter.key.as_str() {
            "until" => {}
            "label" => request.labels.push(filter.value.clone()),
            "label!" => request.without_labels.push(filter.value.clone()),
            other => {
                let message = format!("unknown filter {other:?}; expected until, label or label!");
                return Err(CommandError::new(Kind::Usage, message));
            }
        }
    }
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_has_a_key_and_a_value() {
        let filter = parse("label=a=b").expect("a filter");
        assert_eq!((filter.key.as_str(), filter.value.as_str()), ("label", "a=b"));
        assert!(parse("label").is_err() && parse("=x").is_err());
    }

    fn filters(text: &str) -> Vec<Filter> {
        text.split(' ').map(|text| parse(text).unwrap()).collect()
    }

    #[test]
    fn a_prune_of_containers_takes_its_filters_and_refuses_others() {
        let request = prune_containers(&filters("until=1700000000 label=a=b label!=keep")).unwrap();
        assert_eq!(request.until_ms, Some(1_700_000_000_000));
        assert_eq!(request.labels, ["a=b"]);
        assert_eq!(request.without_labels, ["keep"]);
        assert_eq!(prune_containers(&filters("status=exited")).unwrap_err().kind, Kind::Usage);
    }

    #[test]
    fn no_repeated_until_is_ignored() {
        let given = filters("until=1700000000 label=a until=1800000000");
        assert_eq!(prune_containers(&given).unwrap().until_ms, Some(1_700_000_000_000));
        let expected: Vec<v1::Filter> =
            filters("label=a until=1700000000000").into_iter().map(Into::into).collect();
        assert_eq!(for_agent(given).unwrap(), expected);
        assert!(for_agent(filters("until=soon until=1h")).is_err());
    }
}
