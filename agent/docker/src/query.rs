//! Query parameters and filters, read as Docker reads them.

use std::collections::BTreeMap;

use agent_engine::image::{Platform, Reference};
use agent_engine::{PruneFilter, WindowSize};
use axum::extract::Query;
use regex::RegexBuilder;
use serde::Deserialize;

use crate::error::ApiError;
use crate::time;

/// The parameters of a request, in their order.
pub(crate) type Params = Query<Vec<(String, String)>>;

/// A parameter's value. Of two with one name, the first counts.
pub(crate) fn text<'p>(params: &'p Params, name: &str) -> Option<&'p str> {
    params.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
}

/// Whether a parameter is given and not one of Docker's words for false.
pub(crate) fn flag(params: &Params, name: &str) -> bool {
    text(params, name).is_some_and(is_true)
}

/// Docker reads these, and nothing else, as false.
pub(crate) fn is_true(value: &str) -> bool {
    !matches!(value.trim().to_ascii_lowercase().as_str(), "" | "0" | "no" | "false" | "none")
}

/// Matches a name filter, which is a regular expression. An invalid expression matches only itself.
pub(crate) fn matches(expression: &str, text: &str) -> bool {
    let compiled = RegexBuilder::new(expression).size_limit(1 << 20).build();
    expression == text || compiled.is_ok_and(|compiled| compiled.is_match(text))
}

/// The `filters` parameter: values by filter name.
#[derive(Debug, Default)]
pub(crate) struct Filters(BTreeMap<String, Vec<String>>);

/// Go's clients send the map, Python's the list.
#[derive(Deserialize)]
#[serde(untagged)]
enum Values {
    Map(BTreeMap<String, bool>),
    List(Vec<String>),
}

impl Filters {
    /// Parses `filters`, and refuses names that are not `known`.
    pub(crate) fn of(params: &Params, known: &[&str]) -> Result<Self, ApiError> {
        let Some(text) = text(params, "filters").filter(|text| !text.trim().is_empty()) else {
            return Ok(Self::default());
        };
        let sent: BTreeMap<String, Values> = serde_json::from_str(text)
            .map_err(|error| ApiError::BadRequest(format!("invalid filters: {error}")))?;
        let mut filters = BTreeMap::new();
        for (name, values) in sent {
            if !known.contains(&name.as_str()) {
                return Err(ApiError::BadRequest(format!("invalid filter '{name}'")));
            }
            let values = match values {
                Values::Map(map) => map.into_iter().filter_map(|(value, set)| set.then_some(value)).collect(),
                Values::List(list) => list,
            };
            filters.insert(name, values);
        }
        Ok(Self(filters))
    }

    /// The values of a filter; none when it is not given.
    pub(crate) fn values(&self, name: &str) -> &[String] {
        self.0.get(name).map(Vec::as_slice).unwrap_or_default()
    }

    /// Whether a filter is absent or `matches` one of its values.
    pub(crate) fn admits(&self, name: &str, matches: impl Fn(&str) -> bool) -> bool {
        let values = self.values(name);
        values.is_empty() || values.iter().any(|value| matches(value))
    }

    /// Whether `labels` have every `key` and `key=value` that is asked for.
    pub(crate) fn admits_labels(&self, labels: &BTreeMap<String, String>) -> bool {
        self.admits_labels_by("label", labels)
    }

    /// Like [`Self::admits_labels`], for a label filter with another name.
    pub(crate) fn admits_labels_by(&self, name: &str, labels: &BTreeMap<String, String>) -> bool {
        self.values(name).iter().all(|wanted| match wanted.split_once('=') {
            Some((key, value)) => labels.get(key).is_some_and(|found| found == value),
            None => labels.contains_key(wanted),
        })
    }

    /// Whether `labels` have one that `label!` leaves out.
    pub(crate) fn refuses_labels(&self, labels: &BTreeMap<String, String>) -> bool {
        self.values("label!").iter().any(|unwanted| match unwanted.split_once('=') {
            Some((key, value)) => labels.get(key).is_some_and(|found| found == value),
            None => labels.contains_key(unwanted),
        })
    }

    /// The one value of a filter that is a boolean.
    pub(crate) fn boolean(&self, name: &str) -> Result<Option<bool>, ApiError> {
        match self.values(name) {
            [] => Ok(None),
            [value] if matches!(value.as_str(), "1" | "true") => Ok(Some(true)),
            [value] if matches!(value.as_str(), "0" | "false") => Ok(Some(false)),
            values => Err(ApiError::BadRequest(format!("invalid filter '{name}={}'", values.join(",")))),
        }
    }
}

/// `since` or `until` of logs, in nanoseconds since 1970. Docker's client sends 0 for no bound.
pub(crate) fn timestamp_ns(params: &Params, name: &str) -> Result<Option<u64>, ApiError> {
    let Some(text) = text(params, name).filter(|text| !matches!(*text, "" | "0")) else { return Ok(None) };
    // Seconds and nanoseconds, which a floating point number would round.
    if let Some((seconds, fraction)) = text.split_once('.')
        && let (Ok(seconds), Ok(nanoseconds)) =
            (seconds.parse::<u64>(), format!("{fraction:0<9}").parse::<u64>())
        && fraction.len() <= 9
    {
        return Ok(Some(seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds)));
    }
    let ms = time::parse_ms(text).map_err(|error| ApiError::BadRequest(format!("{name}: {error}")))?;
    Ok(Some(ms.saturating_mul(1_000_000)))
}

/// The `platform` parameter, as JSON or as `os/arch`.
pub(crate) fn platform(params: &Params) -> Result<Option<Platform>, ApiError> {
    let Some(given) = text(params, "platform").filter(|text| !text.is_empty()) else { return Ok(None) };
    let parsed = match given.starts_with('{') {
        true => serde_json::from_str(given).map_err(|fault| fault.to_string()),
        false => given.parse::<Platform>().map_err(|fault| fault.to_string()),
    };
    parsed.map(Some).map_err(|fault| ApiError::BadRequest(format!("invalid platform: {fault}")))
}

/// The `h` and `w` parameters of a resize.
pub(crate) fn window_size(params: &Params) -> Result<WindowSize, ApiError> {
    let number =
        |name: &str| text(params, name).and_then(|text| text.parse().ok()).filter(|number| *number > 0);
    match (number("h"), number("w")) {
        (Some(rows), Some(columns)) => Ok(WindowSize { rows, columns }),
        _ => Err(ApiError::BadRequest(
            "h and w must be the terminal's height and width in rows and columns".to_owned(),
        )),
    }
}

/// The filters of a prune of containers or networks.
pub(crate) fn prune_filter(params: &Params) -> Result<PruneFilter, ApiError> {
    let filters = Filters::of(params, &["label", "label!", "until"])?;
    let until = filters.values("until").last().map(|text| time::parse_ms(text)).transpose();
    Ok(PruneFilter {
        until_ms: until.map_err(|error| ApiError::BadRequest(format!("invalid filter 'until': {error}")))?,
        labels: filters.values("label").to_vec(),
        without_labels: filters.values("label!").to_vec(),
    })
}

/// Parses an image reference that a client has sent.
pub(crate) fn reference(text: &str) -> Result<Reference, ApiError> {
    text.parse().map_err(|error| ApiError::BadRequest(format!("invalid reference format: {error}")))
}

/// `repo` and `tag` of a commit or an import: the name of the new image, if it is to have one.
pub(crate) fn new_image_name(params: &Params) -> Result<Option<Reference>, ApiError> {
    let given = |name| text(params, name).filter(|value| !value.is_empty());
    let tag = given("tag").map(|tag| format!(":{tag}")).unwrap_or_default();
    given("repo").map(|repository| reference(&format!("{repository}{tag}"))).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::params;

    fn filters(text: &str) -> Params {
        params(&format!("filters={text}"))
    }

    #[test]
    fn flags_are_read_as_docker_reads_them() {
        for (value, expected) in
            [("1", true), ("True", true), ("yes", true), ("0", false), ("False", false), ("", false)]
        {
            assert_eq!(is_true(value), expected, "{value:?}");
        }
    }

    #[test]
    fn both_spellings_of_filters_mean_the_same() {
        for text in [r#"{"label":{"a=b":true,"c":true,"d":false}}"#, r#"{"label":["a=b","c"]}"#] {
            let filters = Filters::of(&filters(text), &["label"]).unwrap();
            assert_eq!(filters.values("label"), ["a=b", "c"], "{text}");
            let labels = |pairs: &[(&str, &str)]| {
                pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
            };
            assert!(filters.admits_labels(&labels(&[("a", "b"), ("c", "")])));
            assert!(!filters.admits_labels(&labels(&[("a", "x"), ("c", "")])));
            assert!(!filters.admits_labels(&labels(&[("a", "b")])));
        }
    }

    #[test]
    fn filters_that_nobody_knows_are_refused() {
        let refusal = |text| Filters::of(&filters(text), &["label"]).map(drop).unwrap_err().to_string();
        assert_eq!(refusal(r#"{"colour":["red"]}"#), "invalid filter 'colour'");
        assert!(refusal("[1]").contains("invalid filters"));
        assert!(Filters::of(&filters(""), &[]).is_ok(), "an empty one is none");
    }

    #[test]
    fn moments_keep_their_nanoseconds() {
        let read = |value: &str| timestamp_ns(&Query(vec![("since".to_owned(), value.to_owned())]), "since");
        assert_eq!(read("1700000000.000000007").unwrap(), Some(1_700_000_000_000_000_007));
        assert_eq!(read("1700000000.5").unwrap(), Some(1_700_000_000_500_000_000));
        assert_eq!((read("0").unwrap(), read("").unwrap()), (None, None));
        assert!(read("soon").is_err());
    }

    #[test]
    fn the_first_of_two_parameters_counts() {
        assert!(!flag(&params("all=0&all=1"), "all"));
        assert!(!flag(&params("size=1"), "all"));
    }

    #[test]
    fn a_boolean_filter_has_exactly_one_value() {
        let read = |text| Filters::of(&filters(text), &["dangling"]).unwrap().boolean("dangling").ok();
        assert_eq!(read("{}"), Some(None));
        assert_eq!(read(r#"{"dangling":{"true":true}}"#), Some(Some(true)));
        assert_eq!(read(r#"{"dangling":["0"]}"#), Some(Some(false)));
        assert_eq!(read(r#"{"dangling":["true","false"]}"#), None);
        assert_eq!(read(r#"{"dangling":["yes"]}"#), None);
    }

    #[test]
    fn a_prune_takes_labels_and_a_time() {
        let filter =
            prune_filter(&filters(r#"{"label":["a=b"],"label!":["keep"],"until":["1700000000"]}"#)).unwrap();
        assert_eq!(filter.labels, ["a=b"]);
        assert_eq!(filter.without_labels, ["keep"]);
        assert_eq!(filter.until_ms, Some(1_700_000_000_000));
        assert!(prune_filter(&filters(r#"{"until":["soon"]}"#)).is_err());
        assert!(prune_filter(&filters(r#"{"name":["web"]}"#)).is_err(), "ignoring it would remove too much");
    }

    #[test]
    fn a_platform_is_text_or_json() {
        let read = |query| platform(&params(query)).unwrap().map(|platform| platform.to_string());
        assert_eq!(read("platform="), None);
        assert_eq!(read("platform=linux/arm/v7").unwrap(), "linux/arm/v7");
        assert_eq!(
            read(r#"platform={"architecture":"arm","os":"linux","variant":"v7"}"#).unwrap(),
            "linux/arm/v7"
        );
    }

    #[test]
    fn a_new_image_is_named_by_repo_and_tag() {
        let read = |query| new_image_name(&params(query)).map(|name| name.map(|name| name.to_string())).ok();
        assert_eq!(read("repo=&tag=1"), Some(None));
        assert_eq!(read("repo=docker.io/library/app&tag=1"), Some(Some("app:1".to_owned())));
        assert_eq!(read("repo=app:2&tag="), Some(Some("app:2".to_owned())));
        assert_eq!(read("repo=app:2&tag=1"), None);
    }

    #[test]
    fn a_resize_needs_rows_and_columns() {
        assert_eq!(window_size(&params("h=24&w=80")).unwrap(), WindowSize { rows: 24, columns: 80 });
        for query in ["h=24", "h=0&w=80", "h=24&w=65536"] {
            assert!(window_size(&params(query)).is_err(), "{query}");
        }
    }
}
