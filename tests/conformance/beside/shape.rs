//! What two answers have in common: the same fields with the same values, but for those that are of one run only.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

use super::http::Answer;
use super::requests::Request;

/// Fields whose value is of one run, of one engine or of the host.
const OWN: &[&str] = &[
    "Created",
    "CreatedAt",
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
pub(super) struct Difference {
    /// Where in the answer, or `status` with both.
    at: String,
    ours: String,
    theirs: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} here, {} there", self.at, self.ours, self.theirs)
    }
}

pub(super) fn differences(ours: &Answer, theirs: &Answer) -> Vec<Difference> {
    let difference = |at: &str, ours: String, theirs: String| Difference { at: at.to_owned(), ours, theirs };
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
    let (ours, theirs) = (flat(&ours.json), flat(&theirs.json));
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
    let is_id = |word: &str| word.len() >= 12 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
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

/// A row of the guide's table: requests, places in their answers, and why. A star stands for anything.
#[derive(Debug)]
pub(super) struct Allowed {
    requests: Vec<String>,
    places: Vec<String>,
}

impl fmt::Display for Allowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} | {}", self.requests.join(", "), self.places.join(", "))
    }
}

impl Allowed {
    pub(super) fn covers(&self, request: &Request, difference: &Difference) -> bool {
        let asked = format!("{} {}", request.method, request.path);
        self.requests.iter().any(|pattern| fits(pattern, &asked))
            && self.places.iter().any(|pattern| fits(pattern, &difference.at))
    }
}

/// What may differ: `docs/guide/docker-api.md`.
pub(super) fn allowed() -> Vec<Allowed> {
    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guide/docker-api.md"));
    let text = text.expect("the guide's page is there");
    let quoted = |cell: &str| cell.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
    let rule = |line: &str| {
        let cells: Vec<&str> = line.trim_matches('|').split(" | ").collect();
        let [requests, places, why] = cells[..] else { panic!("three cells are needed: {line}") };
        assert!(!why.trim().is_empty(), "no reason: {line}");
        Allowed { requests: quoted(requests), places: quoted(places) }
    };
    text.lines().filter(|line| line.starts_with("| `")).map(rule).collect()
}

fn fits(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = text.strip_prefix(first) else { return false };
    let parts: Vec<&str> = parts.collect();
    let Some((last, middle)) = parts.split_last() else { return rest.is_empty() };
    for part in middle {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}
