//! Which events a reader wants, and may see.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use controller_core::SpecError;
use proto::v1;

use super::log::MISSED;

const KEYS: [&str; 9] = ["type", "event", "service", "stack", "node", "task", "volume", "user", "severity"];
const MAX_FILTERS: usize = 256;

/// Values of one key are alternatives; all keys must hold.
#[derive(Debug)]
pub(crate) struct Filter {
    values: BTreeMap<&'static str, Vec<String>>,
    time_ms: RangeInclusive<u64>,
    /// Only administrators may list users.
    is_admin: bool,
}

impl Filter {
    pub(crate) fn of(request: &v1::FollowClusterEventsRequest, is_admin: bool) -> Result<Self, SpecError> {
        let invalid = |rule: String| SpecError { field: "filter".to_owned(), rule };
        if request.filters.len() > MAX_FILTERS {
            return Err(invalid(format!("there can be at most {MAX_FILTERS}")));
        }
        let mut values: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for filter in &request.filters {
            let (key, value) = filter.split_once('=').unwrap_or_default();
            let Some(key) = KEYS.into_iter().find(|known| known.eq_ignore_ascii_case(key.trim())) else {
                return Err(invalid(format!("must be KEY=VALUE, with one of the keys {}", KEYS.join(", "))));
            };
            if key == "severity" && severity(value.trim()).is_none() {
                return Err(invalid("severity must be info, warning or critical".to_owned()));
            }
            values.entry(key).or_default().push(value.trim().to_owned());
        }
        let time_ms = request.since_ms.unwrap_or(0)..=request.until_ms.unwrap_or(u64::MAX);
        Ok(Self { values, time_ms, is_admin })
    }

    pub(crate) fn matches(&self, event: &v1::ClusterEvent) -> bool {
        let holds = |key: &str, value: &String| match key {
            "type" => event.r#type == *value,
            "event" => event.action == *value,
            "user" => event.user == *value,
            "severity" => severity(value).is_some_and(|least| event.severity() >= least),
            "task" => {
                event.attributes.get(key).is_some_and(|id| id.starts_with(value) || event.name == *value)
            }
            _ => event.attributes.get(key) == Some(value),
        };
        let is_chosen =
            || self.values.iter().all(|(key, values)| values.iter().any(|value| holds(key, value)));
        self.time_ms.contains(&event.at_ms)
            && (self.is_admin || event.r#type != "user")
            && (event.action == MISSED || is_chosen())
    }
}

fn severity(name: &str) -> Option<v1::Severity> {
    v1::Severity::from_str_name(&format!("SEVERITY_{}", name.to_ascii_uppercase()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_a_key_are_alternatives_and_all_keys_must_hold() {
        let event = v1::ClusterEvent {
            r#type: "task".into(),
            name: "web.1".into(),
            severity: v1::Severity::Warning.into(),
            attributes: [("service".into(), "web".into()), ("task".into(), "abcdef".into())].into(),
            ..v1::ClusterEvent::default()
        };
        for (filters, expected) in [
            ("service=db service=web type=task", Some(true)),
            ("service=web type=node", Some(false)),
            ("severity=info task=abc", Some(true)),
            ("task=web.1", Some(true)),
            ("severity=critical", Some(false)),
            ("severity=high", None),
            ("colour=red", None),
            ("service", None),
        ] {
            let mut request = v1::FollowClusterEventsRequest::default();
            request.filters.extend(filters.split(' ').map(str::to_owned));
            assert_eq!(
                Filter::of(&request, false).ok().map(|filter| filter.matches(&event)),
                expected,
                "{filters}"
            );
        }
    }
}
