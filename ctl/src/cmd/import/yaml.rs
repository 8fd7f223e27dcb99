//! Writes a Compose document. Compose files are read as YAML 1.1 too, where `no`, `22:22` and `2020-01-01` are no
//! strings, and serde's writers leave those bare; here whatever is not plainly a word is quoted.

use serde_json::Value;

/// These come first, in this order; other keys follow alphabetically.
const FIRST: [&str; 6] = ["name", "services", "image", "type", "source", "target"];
const NOT_STRINGS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

/// The text of a file. Each `$` in a value is doubled, so that nothing is interpolated.
pub(super) fn document(file: &Value) -> String {
    lines(file).into_iter().map(|line| line + "\n").collect()
}

fn lines(value: &Value) -> Vec<String> {
    let mut all = Vec::new();
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_by_key(|(key, _)| {
                (FIRST.iter().position(|first| first == key).unwrap_or(FIRST.len()), *key)
            });
            for (key, value) in fields {
                let is_block = value.as_object().is_some_and(|fields| !fields.is_empty())
                    || value.as_array().is_some_and(|items| !items.is_empty());
                if is_block {
                    all.push(format!("{}:", string(key)));
                    all.extend(lines(value).iter().map(|line| format!("  {line}")));
                } else {
                    all.push(format!("{}: {}", string(key), lines(value).concat()));
                }
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (place, line) in items.iter().flat_map(|item| lines(item).into_iter().enumerate()) {
                all.push(format!("{} {line}", if place == 0 { '-' } else { ' ' }));
            }
        }
        Value::String(text) => all.push(string(&text.replace('$', "$$"))),
        other => all.push(other.to_string()),
    }
    all
}

fn string(text: &str) -> String {
    let is_word = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._/=:@".contains(&byte))
        && !text.ends_with(':')
        && !NOT_STRINGS.iter().any(|word| word.eq_ignore_ascii_case(text));
    if is_word {
        return text.to_owned();
    }
    // JSON's strings are YAML's, except that YAML forbids or folds some more characters.
    let escaped = |c: char| match c {
        '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
            format!("\\u{:04x}", u32::from(c))
        }
        _ => c.to_string(),
    };
    Value::from(text).to_string().chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_yaml_would_read_as_another_type_is_quoted() {
        for text in ["no", "On", "null", "22:22", "2020-01-01", "1", "", "a b", "a:", "#a"] {
            assert_eq!(string(text), format!("\"{text}\""));
        }
        for text in ["nginx:1.27", "/data", "A=b"] {
            assert_eq!(string(text), text);
        }
        assert_eq!(string("a\n\u{2028}"), r#""a\n\u2028""#);
    }

    #[test]
    fn a_document_is_nested_ordered_and_not_interpolated() {
        let web = json!({"command": ["echo", "$A"], "image": "i", "labels": {}, "ports": [{"mode": "host", "target": 80}]});
        let expected = "services:\n  web:\n    image: i\n    command:\n      - echo\n      - \"$$A\"\n    labels: {}\n    \
                        ports:\n      - target: 80\n        mode: host\n";
        assert_eq!(document(&json!({"services": {"web": web}})), expected);
    }
}
