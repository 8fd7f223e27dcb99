//! Moves fields from Docker's JSON into a Compose document. What was moved is gone from its source, so whatever is left
//! there afterwards has no equivalent, even if it is newer than this program.

use serde_json::{Map, Value};

/// Docker's own labels of a stack's objects, which a deploy sets again.
const STACK_LABELS: [&str; 2] = [NAMESPACE, "com.docker.stack.image"];
/// The label that names an object's stack.
pub(super) const NAMESPACE: &str = container_spec::task::STACK_LABEL;

/// How a value is written in Compose.
#[derive(Debug, Clone, Copy)]
pub(super) enum As {
    /// As it is, unless it is empty, zero or false.
    Set,
    /// As it is: zero and false mean something.
    Given,
    /// Nanoseconds as `1m30s`; zero means the default.
    Time,
    /// The same, but zero means zero.
    GivenTime,
    /// Billionths as a decimal in a string.
    Cpus,
    /// A number of bytes as `64M`.
    Bytes,
    /// A mapping without Docker's own labels.
    Labels,
}

/// A field's path in Docker's JSON, its path in Compose, and its notation.
pub(super) type Rule = (&'static str, &'static str, As);

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Removes the value at a path such as `Mode.Replicated` and returns it.
pub(super) fn take(from: &mut Value, path: &str) -> Value {
    path.split('.').try_fold(from, |value, key| value.get_mut(key)).map(Value::take).unwrap_or_default()
}

/// The same for a list.
pub(super) fn take_items(from: &mut Value, path: &str) -> Vec<Value> {
    match take(from, path) {
        Value::Array(items) => items,
        _ => Vec::new(),
    }
}

/// Sets the value at a path such as `deploy.replicas`.
pub(super) fn put(to: &mut Value, path: &str, value: impl Into<Value>) {
    *path.split('.').fold(to, entry) = value.into();
}

/// Sets it unless it is empty.
pub(super) fn put_set(to: &mut Value, path: &str, value: impl Into<Value>) {
    let value = value.into();
    if !is_empty(&value) {
        put(to, path, value);
    }
}

/// The value of a key, which is added if need be.
pub(super) fn entry<'v>(of: &'v mut Value, key: &str) -> &'v mut Value {
    if !of.is_object() {
        *of = Map::new().into();
    }
    &mut of[key]
}

pub(super) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Moves the fields that the rules name.
pub(super) fn carry(from: &mut Value, to: &mut Value, rules: &[Rule]) {
    for (source, target, notation) in rules {
        let mut value = take(from, source);
        if let (As::Labels, Some(labels)) = (notation, value.as_object_mut()) {
            labels.retain(|key, _| !STACK_LABELS.contains(&key.as_str()));
        }
        if value.is_null() || is_empty(&value) && !matches!(notation, As::Given | As::GivenTime) {
            continue;
        }
        let written = match (notation, value.as_u64()) {
            (As::Time | As::GivenTime, Some(nanoseconds)) => duration(nanoseconds).into(),
            (As::Cpus, Some(billionths)) => {
                let decimal = format!("{}.{:09}", billionths / 1_000_000_000, billionths % 1_000_000_000);
                decimal.trim_end_matches('0').trim_end_matches('.').into()
            }
            (As::Bytes, Some(bytes)) => {
                let unit = [(30, "G"), (20, "M"), (10, "K")]
                    .into_iter()
                    .find(|(bits, _)| bytes.trailing_zeros() >= *bits);
                unit.map_or(bytes.to_string(), |(bits, unit)| format!("{}{unit}", bytes >> bits)).into()
            }
            _ => value,
        };
        put(to, target, written);
    }
}

fn duration(mut nanoseconds: u64) -> String {
    const SECOND: u64 = 1_000_000_000;
    let mut text = String::new();
    for (size, unit) in
        [(3600 * SECOND, "h"), (60 * SECOND, "m"), (SECOND, "s"), (1_000_000, "ms"), (1000, "us"), (1, "ns")]
    {
        if nanoseconds >= size {
            text.push_str(&format!("{}{unit}", nanoseconds / size));
            nanoseconds %= size;
        }
    }
    if text.is_empty() { "0s".to_owned() } else { text }
}

/// What is still set in `value`, each as `Path.To.Field (value)`.
pub(super) fn left(value: &Value, path: &str) -> Vec<String> {
    match value {
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(key, value)| left(value, format!("{path}.{key}").trim_start_matches('.')))
            .collect(),
        _ if is_empty(value) => Vec::new(),
        _ => vec![format!("{path} ({})", value.to_string().chars().take(100).collect::<String>())],
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_are_written_in_the_notation_of_compose() {
        for (notation, value, expected) in [
            (As::Time, json!(90_500_000_000_u64), json!("1m30s500ms")),
            (As::Time, json!(0), Value::Null),
            (As::GivenTime, json!(0), json!("0s")),
            (As::Cpus, json!(250_000_000), json!("0.25")),
            (As::Cpus, json!(10_000_000_000_u64), json!("10")),
            (As::Bytes, json!(64 << 20), json!("64M")),
            (As::Bytes, json!(1025), json!("1025")),
            (As::Set, json!(false), Value::Null),
            (As::Given, json!(false), json!(false)),
            (As::Labels, json!({NAMESPACE: "shop", "tier": "db"}), json!({"tier": "db"})),
        ] {
            let mut to = Value::Null;
            carry(&mut json!({"A": {"B": value}}), &mut to, &[("A.B", "a.b", notation)]);
            assert_eq!(to["a"]["b"], expected, "{notation:?} {value}");
        }
    }

    #[test]
    fn fields_without_a_rule_are_reported() {
        let mut from = json!({"Known": 1, "Spec": {"New": "x", "Empty": []}});
        carry(&mut from, &mut Value::Null, &[("Known", "known", As::Set)]);
        assert_eq!(left(&from, ""), [r#"Spec.New ("x")"#]);
    }
}
