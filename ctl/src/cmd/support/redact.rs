//! The allow-list for free text. Errors and log lines quote commands, URLs and the output of programs, and nothing marks
//! a secret in them. So a word is kept only if it is known: from `words.txt`, which has the words of the daemons' own
//! messages, or as the name of an object. A word that the list lacks is hidden, never leaked; add it there.

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};

use ctl_client::view::{printable, short, short_image};
use serde_json::Value;

use super::fields::NAME_KEYS;

/// Stands for a word that is not on the list.
pub(super) const HIDDEN: &str = "***";
/// The output of a health check follows this.
const HEALTH_OUTPUT: &str = "unhealthy: ";
/// Enough for exit codes and HTTP statuses, too few for a PIN.
const MAX_DIGITS: usize = 3;
const PUNCTUATION: [char; 14] = ['"', '\'', '`', '\\', '(', ')', '[', ']', '{', '}', ',', '.', ':', ';'];

#[derive(Debug)]
pub(super) struct Redactor {
    /// In lower case.
    words: HashSet<String>,
}

fn is_name(key: &str) -> bool {
    NAME_KEYS.split(' ').any(|name| name == key)
}

impl Redactor {
    pub(super) fn new() -> Self {
        Self { words: include_str!("words.txt").split_whitespace().map(str::to_owned).collect() }
    }

    /// Allows the names in these objects, which the archive has anyway.
    pub(super) fn learn_names(&mut self, value: &Value) {
        value.as_array().into_iter().flatten().for_each(|item| self.learn_names(item));
        for (key, field) in value.as_object().into_iter().flatten() {
            match field.as_str().filter(|_| is_name(key)).map(str::to_lowercase) {
                Some(name) => self.words.extend([short(&name), short_image(&name), name]),
                None => self.learn_names(field),
            }
        }
    }

    /// Redacts every string that is not a name.
    pub(super) fn json(&self, value: Value) -> Value {
        match value {
            Value::String(text) => self.text(&text).into(),
            Value::Array(items) => items.into_iter().map(|item| self.json(item)).collect(),
            Value::Object(fields) => fields
                .into_iter()
                .map(|(key, field)| if is_name(&key) { (key, field) } else { (key, self.json(field)) })
                .collect(),
            other => other,
        }
    }

    pub(super) fn text(&self, text: &str) -> String {
        let text = printable(text);
        let words = |text: &str| text.split(' ').map(|word| self.word(word)).collect::<Vec<_>>().join(" ");
        match text.split_once(HEALTH_OUTPUT) {
            Some((before, _)) => format!("{}{HEALTH_OUTPUT}{HIDDEN}", words(before)),
            None => words(&text),
        }
    }

    /// A word, or a field of a log line.
    fn word(&self, word: &str) -> String {
        match word.split_once('=') {
            Some(("pid" | "bytes" | "started_ms", value)) if value.parse::<u64>().is_ok() => word.to_owned(),
            Some((key, value)) if self.words.contains(key) => format!("{key}={}", self.value(value)),
            _ => self.value(word),
        }
    }

    fn value(&self, word: &str) -> String {
        let core = word.trim_matches(PUNCTUATION);
        if self.is_allowed(core) { word.to_owned() } else { word.replacen(core, HIDDEN, 1) }
    }

    fn is_allowed(&self, word: &str) -> bool {
        let is_known = |word: &str| self.words.contains(&word.to_lowercase());
        let is_digits =
            |word: &str| word.len() <= MAX_DIGITS && word.bytes().all(|byte| byte.is_ascii_digit());
        let is_number = |word: &str| {
            is_digits(
                ["ms", "s", "m", "h", "%"].iter().find_map(|unit| word.strip_suffix(unit)).unwrap_or(word),
            )
        };
        is_known(word)
            || is_number(word)
            // A task (web.1), a fraction or a decimal.
            || word.rsplit_once(['.', '/']).is_some_and(|(first, last)| (is_known(first) || is_digits(first)) && is_number(last))
            || word.parse::<IpAddr>().is_ok()
            || word.parse::<SocketAddr>().is_ok()
            || (word.ends_with('Z') && word.parse::<jiff::Timestamp>().is_ok())
            || is_source_location(word)
    }
}

/// The place of a panic, or the module that logs.
fn is_source_location(word: &str) -> bool {
    let is_plain =
        word.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'/' | b'.' | b':'));
    let is_ours = ["agent", "controller", "lib/"].iter().any(|root| word.starts_with(root));
    is_plain && is_ours && (word.contains(".rs:") || word.contains("::"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn messages_stay_readable() {
        let mut redactor = Redactor::new();
        redactor.learn_names(&json!([{ "spec": { "name": "shop_db" } }]));
        for line in [
            "2026-01-31T12:00:00.123456Z  WARN failed service=\"shop_db\" slot=2 error=\"exited with code 137\"",
            "shop_db.1: cannot connect to 10.0.0.1:7443: Connection refused (os error 111)",
            "thread 'main' panicked at agent/session/src/lib.rs:12:5:",
        ] {
            assert_eq!(redactor.text(line), line);
        }
    }

    #[test]
    fn secrets_are_hidden_even_if_made_of_known_words() {
        let redactor = Redactor::new();
        for (line, expected) in [
            ("cannot reach https://user:node@host/path?key=task: timed out", "cannot reach ***: timed out"),
            ("cannot run \"x9 --password=node 4711 task-node-disk\"", "cannot run \"*** *** *** ***\""),
            ("failed: unhealthy: the key is\nopen", "failed: unhealthy: ***"),
        ] {
            assert_eq!(redactor.text(line), expected);
        }
        assert_eq!(
            redactor.json(json!({ "name": "x9", "new": ["x9"] })),
            json!({ "name": "x9", "new": ["***"] })
        );
    }

    #[test]
    fn no_surroundings_let_an_unknown_word_through() {
        let redactor = Redactor::new();
        let pieces = ["", " ", "=", "\"", ".", "/", ":", "1", "s", "é", "error", "\n", "10.0.0.1"];
        let pairs: Vec<_> =
            pieces.iter().flat_map(|one| pieces.map(|other| format!("{one}{other}"))).collect();
        for line in
            pairs.iter().flat_map(|before| pairs.iter().map(move |after| format!("{before}hunter2{after}")))
        {
            assert!(!redactor.text(&line).contains("hunter"), "{line}");
        }
    }
}
