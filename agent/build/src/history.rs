//! An image's history: how it was made, and when. An image that is built again without any change is the same one, so nothing in it
//! may say when it was asked for: what made no layer has the time of what did.

use serde_json::{Map, Value, json};

/// Adds a line. `made_ms` is when its layer was made, in milliseconds since 1970; `None` if it has none.
pub(crate) fn add(config: &mut Map<String, Value>, made_by: &str, made_ms: Option<u64>) {
    let mut line = json!({"created_by": made_by, "comment": "buildkit.dockerfile.v0"});
    match made_ms {
        Some(made_ms) => line["created"] = time(made_ms),
        None => line["empty_layer"] = json!(true),
    }
    let history = config.entry("history").or_insert_with(|| json!([]));
    match history.as_array_mut() {
        Some(lines) => lines.push(line),
        None => *history = json!([line]),
    }
}

/// Gives lines without a time that of the next layer, or of the last one there is; the image has that of its last line. `all` is
/// what new lines have instead, whenever they were made.
pub(crate) fn date(config: &mut Map<String, Value>, all: Option<u64>) {
    let lines =
        config.get_mut("history").and_then(Value::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default();
    let known = |line: &Value| line.get("created").cloned();
    let mut next = all.map(time).or_else(|| lines.iter().rev().find_map(known));
    for line in lines.iter_mut().rev() {
        match known(line) {
            Some(time) => next = Some(time),
            None => {
                if let Some(next) = &next {
                    line["created"] = next.clone();
                }
            }
        }
    }
    match lines.last().and_then(known) {
        Some(time) => drop(config.insert("created".to_owned(), time)),
        None => drop(config.remove("created")),
    }
}

fn time(ms: u64) -> Value {
    let time = i64::try_from(ms).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    json!(time.unwrap_or_default().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_makes_no_layer_has_the_time_of_what_does() {
        let mut config = Map::new();
        config
            .insert("history".to_owned(), json!([{"created": "2020-01-01T00:00:00Z", "created_by": "base"}]));
        for (made_by, made_ms) in [("ENV", None), ("RUN", Some(1_700_000_000_000)), ("CMD", None)] {
            add(&mut config, made_by, made_ms);
        }
        date(&mut config, None);
        let times: Vec<_> =
            config["history"].as_array().unwrap().iter().map(|line| &line["created"]).collect();
        let (base, run) = (json!("2020-01-01T00:00:00Z"), json!("2023-11-14T22:13:20Z"));
        assert_eq!(times, [&base, &run, &run, &run]);
        assert_eq!(config["created"], run);
    }

    #[test]
    fn an_image_of_nothing_has_no_time_but_that_which_is_asked_for() {
        let mut config = Map::new();
        add(&mut config, "LABEL", None);
        date(&mut config, None);
        assert_eq!(config.get("created"), None);
        let mut config = Map::new();
        add(&mut config, "LABEL", None);
        date(&mut config, Some(0));
        assert_eq!(config["created"], "1970-01-01T00:00:00Z");
    }
}
