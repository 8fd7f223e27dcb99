//! One log line as HTML: coloured by task, with matches marked and JSON unfolded.

use maud::{Html, html};
use proto::v1::ServiceLogsResponse;
use regex::Regex;
use serde_json::{Map, Value};

use super::Query;
use crate::url::Url;
use crate::{format, ui};

const MAX_LINE_BYTES: usize = 8 << 10;
const MAX_MARKS: usize = 20;
/// The keys of structured logs that come first and need no name.
const LEADING_KEYS: [&str; 3] = ["level", "msg", "message"];

pub(super) fn render(response: &ServiceLogsResponse, query: &Query, pattern: Option<&Regex>) -> Html {
    let Some(line) = &response.line else { return html! {} };
    let service =
        if response.service_name.is_empty() { &query.request.service } else { &response.service_name };
    let task = format!("{service}.{}", response.slot);
    html! {
        .line.stderr[line.stderr].target[query.around_ns == Some(line.time_ns)] {
            a.when href=(query.context.with("around", line.time_ns)) title="Show the lines around this one" {
                (ui::time(line.time_ns / 1_000_000, "precise"))
            }
            @if query.container.is_none() && query.request.task.is_empty() {
                a.source.(ui::colour(&task)) href=(Url::object("tasks", &response.task_id).with("service", service))
                    title={ (task) " on " (response.node_name) ", revision " (response.revision) } { (task) }
            }
            (content(&format::truncate(&format::printable(&line.data), MAX_LINE_BYTES), pattern))
        }
    }
}

fn content(text: &str, pattern: Option<&Regex>) -> Html {
    let Some(fields) = serde_json::from_str::<Map<String, Value>>(text).ok().filter(|it| !it.is_empty())
    else {
        return html! { span.text { (mark(text, pattern)) } };
    };
    let plain = |value: &Value| {
        format::printable(value.as_str().map_or_else(|| value.to_string(), str::to_owned).as_bytes())
    };
    html! {
        details.text {
            summary {
                @for key in LEADING_KEYS {
                    @if let Some(value) = fields.get(key).map(plain) {
                        span data-level=[(key == "level").then(|| value.to_lowercase())] { (mark(&value, pattern)) } " "
                    }
                }
                @for (key, value) in fields.iter().filter(|(key, _)| !LEADING_KEYS.contains(&key.as_str())) {
                    span.muted { (format::printable(key.as_bytes())) "=" } (mark(&plain(value), pattern)) " "
                }
            }
            pre { (mark(text, pattern)) }
        }
    }
}

fn mark(text: &str, pattern: Option<&Regex>) -> Html {
    let matches = pattern.into_iter().flat_map(|pattern| pattern.find_iter(text));
    let mut end = 0;
    html! {
        @for found in matches.filter(|found| !found.is_empty()).take(MAX_MARKS) {
            (text[std::mem::replace(&mut end, found.end())..found.start()]) mark { (found.as_str()) }
        }
        (text[end..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_stays_text_in_matches_and_in_json() {
        assert_eq!(
            mark("ä<b>&", Regex::new("<b|x*").ok().as_ref()).into_string(),
            "ä<mark>&lt;b</mark>&gt;&amp;"
        );
        let html = content(r#"{"level":"\"><i>","<i>":"\u003ci\u003e\u001b[0m"}"#, None).into_string();
        assert!(html.contains("<summary>") && !html.contains("<i>") && !html.contains('\x1b'), "{html}");
    }
}
