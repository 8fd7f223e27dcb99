//! The history of an exported image: one line for each layer, and a time for each line.
//!
//! An image that is built again without any change is the same image. So no time in it is that of the build: a line has
//! the time at which its layer was first made, and one without a layer that of the line before.

use serde_json::{Map, Value, json};

/// `layers` has the time of each layer and `epoch` what to use instead, in milliseconds; 0 is unknown.
pub(super) fn complete_history(config: &mut Map<String, Value>, layers: &[u64], epoch: Option<u64>) {
    let time =
        |ms: u64| json!(jiff::Timestamp::from_millisecond(ms.cast_signed()).unwrap_or_default().to_string());
    let mut lines: Vec<Map<String, Value>> =
        config.remove("history").and_then(|all| serde_json::from_value(all).ok()).unwrap_or_default();
    let has_layer = |line: &Map<String, Value>| line.get("empty_layer") != Some(&json!(true));
    // Layers without a history entry are assumed to be the lowest: those of a base image that has no history.
    let unlisted = layers.len().saturating_sub(lines.iter().filter(|line| has_layer(line)).count());
    lines.splice(..0, vec![Map::new(); unlisted]);
    let first = config.get("created").filter(|created| created.is_string()).cloned();
    let mut last = first.unwrap_or_else(|| time(layers.first().copied().unwrap_or_default()));
    let mut layers = layers.iter();
    for line in &mut lines {
        let made = has_layer(line).then(|| layers.next()).flatten();
        if made.is_none() {
            line.insert("empty_layer".to_owned(), json!(true));
        }
        last = line
            .entry("created")
            .or_insert(epoch.or(made.copied().filter(|ms| *ms > 0)).map_or(last, time))
            .clone();
    }
    config.insert("created".to_owned(), epoch.map_or(last, time));
    config.insert("history".to_owned(), json!(lines));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_have_the_times_of_their_layers() {
        let years = |layers: &[u64], epoch| {
            let history = json!([{"created": "2020-01-01T00:00:00Z"}, {"empty_layer": true}, {}, {"empty_layer": true}]);
            let mut config = Map::from_iter([("history".to_owned(), history)]);
            complete_history(&mut config, layers, epoch);
            let times = config["history"]
                .as_array()
                .unwrap()
                .iter()
                .map(|line| &line["created"])
                .chain([&config["created"]]);
            times.map(|time| &time.as_str().unwrap()[..4]).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(years(&[0, 1_700_000_000_000], None), "2020 2020 2023 2023 2023");
        assert_eq!(years(&[0, 1_700_000_000_000], Some(0)), "2020 1970 1970 1970 1970");
        assert_eq!(years(&[0, 0, 1_700_000_000_000], None), "1970 2020 2020 2023 2023 2023");
    }

    fn completed(config: Value, layers: &[u64]) -> Value {
        let mut config = serde_json::from_value(config).unwrap();
        complete_history(&mut config, layers, None);
        Value::Object(config)
    }

    /// Docker refuses an image whose history has more entries with a layer than the image has layers.
    #[test]
    fn there_are_as_many_entries_with_a_layer_as_layers() {
        for history in
            [json!(null), json!("malformed"), json!([{}]), json!([{}, {"empty_layer": true}, {}, {}])]
        {
            let config = completed(json!({"history": history}), &[1000, 2000]);
            let entries = config["history"].as_array().unwrap();
            assert_eq!(entries.iter().filter(|entry| entry["empty_layer"] != true).count(), 2, "{config}");
        }
    }

    #[test]
    fn an_image_without_new_layers_is_as_old_as_its_base() {
        let created = "2020-01-01T00:00:00Z";
        let base = json!({"created": created, "history": [{"created": created}, {"empty_layer": true}]});
        let config = completed(base, &[0]);
        assert_eq!(config["created"], created);
        assert_eq!(config["history"][1]["created"], created);
    }
}
