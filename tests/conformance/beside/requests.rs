//! Reads `requests.txt`. A line is `METHOD PATH [BODY] [=> NAME=FIELD]`: what FIELD of the answer holds goes by `$NAME` from then
//! on. `<a|b|c>` stands for three requests, and two of those in one line for all combinations. `until PATH TEXT` waits until
//! the JSON at PATH contains TEXT; `#` begins a remark.

#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) path: String,
    pub(crate) body: String,
    pub(crate) keep: Option<(String, String)>,
}

pub(crate) enum Step {
    Until { request: Request, text: String },
    Ask(Request),
}

pub(crate) fn all() -> Vec<Step> {
    let text =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/conformance/beside/requests.txt"));
    let text = text.expect("requests.txt is there");
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.flat_map(expanded).map(|line| step(&line)).collect()
}

/// A line for each choice in the first `<a|b>`, and so on with the rest.
fn expanded(line: &str) -> Vec<String> {
    let Some((before, rest)) = line.split_once('<') else { return vec![line.to_owned()] };
    let (choices, after) = rest.split_once('>').unwrap_or_else(|| panic!("no > in {line}"));
    let tails = expanded(after);
    choices
        .split('|')
        .flat_map(|choice| tails.iter().map(move |tail| format!("{before}{choice}{tail}")))
        .collect()
}

fn step(line: &str) -> Step {
    if let Some((path, text)) = line.strip_prefix("until ").and_then(|rest| rest.split_once(' ')) {
        let request =
            Request { method: "GET".to_owned(), path: path.to_owned(), body: String::new(), keep: None };
        return Step::Until { request, text: text.to_owned() };
    }
    let (line, keep) = match line.rsplit_once(" => ") {
        Some((line, keep)) => (line, keep.split_once('=')),
        None => (line, None),
    };
    let mut words = line.splitn(3, ' ');
    let mut next = || words.next().unwrap_or_default().to_owned();
    let keep = keep.map(|(name, field)| (name.to_owned(), field.to_owned()));
    Step::Ask(Request { method: next(), path: next(), body: next(), keep })
}
