//! Splunk's HTTP Event Collector: one JSON object for each line, one after the other.

use std::collections::BTreeMap;

use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Certificate, Client, Url};
use serde_json::{Value, json};

use crate::{Error, Line, Options, Source, Wrong, check, required, unavailable};

/// The options of the driver. The last three change nothing.
pub const OPTIONS: &[&str] = &[
    "splunk-url",
    "splunk-token",
    "splunk-source",
    "splunk-sourcetype",
    "splunk-index",
    "splunk-format",
    "splunk-capath",
    "splunk-insecureskipverify",
    "splunk-verify-connection",
    "splunk-gzip",
    "splunk-gzip-level",
];

/// A collector, and the form of its events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    url: Url,
    /// Marked as sensitive, which keeps it out of debug output.
    authorization: HeaderValue,
    fields: BTreeMap<&'static str, String>,
    format: Format,
    authority: Option<String>,
    unverified: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Inline,
    /// As `Inline`, but a line that is JSON is sent as that.
    Json,
    Raw,
}

impl Target {
    /// Reads the options.
    pub fn new(options: &BTreeMap<String, String>) -> Result<Self, Wrong> {
        let options = Options(options);
        let mut url = options.url("splunk-url")?.ok_or_else(|| required("splunk-url"))?;
        url.set_path("/services/collector/event/1.0");
        let token = options.text("splunk-token").ok_or_else(|| required("splunk-token"))?;
        let mut authorization = HeaderValue::from_str(&format!("Splunk {token}"))
            .map_err(|_| ("splunk-token", "it contains a control character".to_owned()))?;
        authorization.set_sensitive(true);
        let field = |name| Some((name, options.text(&format!("splunk-{name}"))?));
        Ok(Self {
            url,
            authorization,
            fields: ["source", "sourcetype", "index"].into_iter().filter_map(field).collect(),
            format: match options.text("splunk-format").as_deref() {
                None | Some("inline") => Format::Inline,
                Some("json") => Format::Json,
                Some("raw") => Format::Raw,
                Some(_) => return Err(("splunk-format", "expected inline, json or raw".to_owned())),
            },
            authority: options.text("splunk-capath"),
            unverified: options.flag("splunk-insecureskipverify", false)?,
        })
    }

    /// The collector refuses a raw event that is blank.
    pub(crate) fn takes(&self, text: &str) -> bool {
        self.format != Format::Raw || !text.trim().is_empty()
    }

    fn record(&self, source: &Source, line: &Line<'_>) -> Value {
        let mut record = json!(self.fields);
        record["host"] = json!(source.host);
        record["time"] =
            json!(format!("{}.{:06}", line.time_ns / 1_000_000_000, line.time_ns / 1000 % 1_000_000));
        if self.format == Format::Raw {
            let extra: String = source.extra.iter().map(|(name, value)| format!("{name}={value} ")).collect();
            record["event"] = json!(format!("{} {extra}{}", source.tag, line.text));
            return record;
        }
        let parsed = (self.format == Format::Json).then(|| serde_json::from_str(&line.text).ok()).flatten();
        let stream = if line.stderr { "stderr" } else { "stdout" };
        let text = parsed.unwrap_or_else(|| json!(line.text));
        record["event"] = json!({ "line": text, "source": stream, "tag": source.tag });
        if !source.extra.is_empty() {
            record["event"]["attrs"] = json!(source.extra);
        }
        record
    }
}

#[derive(Debug)]
pub(crate) struct Sink {
    target: Target,
    client: Client,
}

impl Sink {
    pub(crate) async fn open(target: Target) -> Result<Self, Error> {
        let mut client = crate::client().tls_danger_accept_invalid_certs(target.unverified);
        if let Some(path) = &target.authority {
            let pem = tokio::fs::read(path).await;
            let pem = pem.map_err(|error| Error::Unavailable(format!("splunk-capath {path}: {error}")))?;
            client = client.tls_certs_only(Certificate::from_pem_bundle(&pem).map_err(unavailable)?);
        }
        Ok(Self { target, client: client.build().map_err(unavailable)? })
    }

    pub(crate) async fn send(&self, source: &Source, lines: &[Line<'_>]) -> Result<(), Error> {
        let body: String = lines.iter().map(|line| self.target.record(source, line).to_string()).collect();
        let request =
            self.client.post(self.target.url.clone()).header(AUTHORIZATION, &self.target.authorization);
        check(request.body(body).send().await.map_err(unavailable)?, classify).await.map(drop)
    }
}

fn classify(body: &Value, message: String) -> Error {
    const INVALID_DATA_FORMAT: u64 = 6;
    match body["code"].as_u64() {
        Some(INVALID_DATA_FORMAT) => Error::Rejected(message),
        _ => Error::Unavailable(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(format: &str) -> Target {
        let options =
            [("url", "https://hec:8088"), ("token", "s3cret"), ("index", "main"), ("format", format)];
        Target::new(&options.map(|(name, value)| (format!("splunk-{name}"), value.to_owned())).into())
            .unwrap()
    }

    #[test]
    fn each_format_wraps_a_line_in_its_own_way() {
        let source = Source { host: "h".into(), tag: "web".into(), ..Source::default() };
        let line = Line { time_ns: 5_000_007_000, stderr: true, text: r#"{"a":1}"#.into() };
        let event = json!({ "line": r#"{"a":1}"#, "source": "stderr", "tag": "web" });
        let inline = json!({ "event": event, "host": "h", "index": "main", "time": "5.000007" });
        assert_eq!(target("").record(&source, &line), inline);
        assert_eq!(target("json").record(&source, &line)["event"]["line"]["a"], 1);
        assert_eq!(target("raw").record(&source, &line)["event"], r#"web {"a":1}"#);
    }

    #[test]
    fn the_token_is_in_no_debug_output() {
        assert!(!format!("{:?}", target("")).contains("s3cret"));
    }
}
