//! What two answers have in common: the same fields with the same values, but for those that are of one run only.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use super::http::Answer;

/// Fields whose value is of one run, of one engine or of the host.
const OWN: &[&str] = &[
    "Created",
    "CreatedAt",
    "Created at",
    "UpdatedAt",
    "Updated at",
    "Index",
    "FinishedAt",
    "Gateway",
    "Id",
    "ID",
    "IPAddress",
    "MacAddress",
    "Pid",
    "Size",
    "StartedAt",
    "Subnet",
    "SystemTime",
    "VirtualSize",
    "read",
    "preread",
    "time",
    "timeNano",
    "Start",
    "End",
    "Status",
];

/// One thing that is not the same.
pub(crate) struct Difference {
    /// Where in the answer, or `status` with both.
    pub(super) at: String,
    ours: String,
    theirs: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} here, {} there", self.at, self.ours, self.theirs)
    }
}

fn difference(at: &str, ours: String, theirs: String) -> Difference {
    Difference { at: at.to_owned(), ours, theirs }
}

pub(super) fn differences(ours: &Answer, theirs: &Answer) -> Vec<Difference> {
    if ours.status != theirs.status {
        let shown = |answer: &Answer| format!("{} {}", answer.status, answer.json["message"]);
        let at = format!("status {} {}", ours.status, theirs.status);
        return vec![difference(&at, shown(ours), shown(theirs))];
    }
    if ours.status >= 400 {
        // What is said may be more helpful here.
        return Vec::new();
    }
    let mut found = Vec::new();
    if ours.kind != theirs.kind {
        found.push(difference("type", ours.kind.clone(), theirs.kind.clone()));
    }
    if ours.other != theirs.other {
        found.push(difference("body", ours.other.to_string(), theirs.other.to_string()));
    }
    found.extend(between(&ours.json, &theirs.json));
    found
}

pub(crate) fn between(ours: &Value, theirs: &Value) -> Vec<Difference> {
    let ours = flat(ours);
    let theirs = flat(theirs);
    let mut found = Vec::new();
    let absent = || "absent".to_owned();
    for (at, value) in &ours {
        match theirs.get(at) {
            Some(other) if other == value => {}
            other => found.push(difference(at, value.clone(), other.cloned().unwrap_or_else(absent))),
        }
    }
    let missing = theirs.iter().filter(|(at, _)| !ours.contains_key(*at));
    found.extend(missing.map(|(at, value)| difference(at, absent(), value.clone())));
    found
}

/// Every value by its path. Lists are compared in one order, since theirs may differ.
fn flat(value: &Value) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    add(&mut all, String::new(), "", value);
    all
}

fn add(all: &mut BTreeMap<String, String>, at: String, name: &str, value: &Value) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                let key = plain(key);
                add(all, if at.is_empty() { key.clone() } else { format!("{at}.{key}") }, &key, value);
            }
        }
        Value::Array(items) => {
            let mut items: Vec<&Value> = items.iter().collect();
            items.sort_by_cached_key(|item| flat(item).into_iter().collect::<Vec<_>>());
            for (number, item) in items.into_iter().enumerate() {
                add(all, format!("{at}[{number}]"), name, item);
            }
        }
        // Nothing is nothing: engines of different versions say null, an empty list or text, or leave it out.
        Value::Null => {}
        Value::String(text) if text.is_empty() => {}
        _ if OWN.contains(&name) => _ = all.insert(at, "something".to_owned()),
        Value::String(text) => _ = all.insert(at, format!("{:?}", plain(text))),
        other => _ = all.insert(at, other.to_string()),
    }
}

/// A text without ids, times and addresses.
fn plain(text: &str) -> String {
    let is_id = |word: &str| {
        let is_swarms = word.len() == 25 && !word.bytes().any(|byte| byte.is_ascii_uppercase());
        is_swarms || (word.len() >= 12 && word.bytes().all(|byte| byte.is_ascii_hexdigit()))
    };
    if text.starts_with("/tmp/rt-") {
        return "PATH".to_owned();
    }
    let mut shown = String::new();
    let mut word = String::new();
    for letter in text.chars().chain(['\0']) {
        if letter.is_ascii_alphanumeric() {
            word.push(letter);
            continue;
        }
        shown.push_str(if is_id(&word) { "ID" } else { &word });
        word.clear();
        if letter != '\0' {
            shown.push(letter);
        }
    }
    let is_address = shown.parse::<std::net::IpAddr>().is_ok() && shown != "0.0.0.0";
    let is_time = shown.len() > 19 && shown.as_bytes()[4] == b'-' && shown.ends_with('Z');
    match (is_address, is_time && !shown.starts_with("0001")) {
        (true, _) => "ADDRESS".to_owned(),
        (_, true) => "TIME".to_owned(),
        _ => shown,
    }
}
