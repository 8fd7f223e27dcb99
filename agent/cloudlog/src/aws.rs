//! Amazon CloudWatch Logs. Credentials are the agent's: its environment, `~/.aws`, or the role of the instance.

use std::collections::BTreeMap;
use std::time::Duration;

use reqsign_aws_v4::{Credential, DefaultCredentialProvider, IMDSv2RegionProvider, RequestSigner};
use reqsign_core::Signer;
use reqwest::{Client, Url};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::{Error, Limits, Line, Options, Source, Wrong, check, required, signing, unavailable};

/// Bytes that CloudWatch counts for each event beside its text.
const EVENT_OVERHEAD: usize = 26;
/// The longest name of a group or a stream, in characters.
const MAX_NAME: usize = 512;
/// The longest `awslogs-force-flush-interval-seconds`.
const MAX_INTERVAL: u64 = 86_400;

/// The options of the driver. The last one changes nothing: lines wait in the local log.
pub const OPTIONS: &[&str] = &[
    "awslogs-group",
    "awslogs-stream",
    "awslogs-region",
    "awslogs-endpoint",
    "awslogs-create-group",
    "awslogs-create-stream",
    "awslogs-force-flush-interval-seconds",
    "awslogs-max-buffered-events",
];

/// A log stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    group: String,
    stream: Stream,
    region: Option<String>,
    endpoint: Option<Url>,
    create_group: bool,
    create_stream: bool,
    interval: Duration,
}

/// What the stream is named after.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Stream {
    Named(String),
    Tag,
    ContainerId,
}

impl Target {
    /// Reads the options.
    pub fn new(options: &BTreeMap<String, String>) -> Result<Self, Wrong> {
        let options = Options(options);
        let region = options.text("awslogs-region");
        if region
            .iter()
            .flat_map(|name| name.bytes())
            .any(|byte| !byte.is_ascii_alphanumeric() && byte != b'-')
        {
            return Err(("awslogs-region", "expected a name such as eu-west-1".to_owned()));
        }
        let option = "awslogs-force-flush-interval-seconds";
        let seconds = options.text(option).map_or(Some(5), |text| text.parse().ok());
        let seconds = seconds.filter(|seconds| (1..=MAX_INTERVAL).contains(seconds));
        let seconds =
            seconds.ok_or_else(|| (option, format!("expected a number from 1 to {MAX_INTERVAL}")))?;
        Ok(Self {
            interval: Duration::from_secs(seconds),
            group: options.text("awslogs-group").ok_or_else(|| required("awslogs-group"))?,
            stream: match (options.text("awslogs-stream"), options.text("tag")) {
                (Some(name), _) => Stream::Named(name),
                (None, Some(_)) => Stream::Tag,
                (None, None) => Stream::ContainerId,
            },
            region,
            endpoint: options.url("awslogs-endpoint")?,
            create_group: options.flag("awslogs-create-group", false)?,
            create_stream: options.flag("awslogs-create-stream", true)?,
        })
    }

    pub(crate) fn limits(&self) -> Limits {
        Limits {
            lines: 10_000,
            bytes: 1 << 20,
            overhead: EVENT_OVERHEAD,
            joined_bytes: Some((256 << 10) - EVENT_OVERHEAD),
            interval: self.interval,
        }
    }

    fn stream_name<'a>(&'a self, source: &'a Source) -> &'a str {
        match &self.stream {
            Stream::Named(name) => name,
            Stream::Tag => &source.tag,
            Stream::ContainerId => &source.id,
        }
    }

    pub(crate) fn check(&self, source: &Source) -> Result<(), Wrong> {
        let group = &self.group;
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-/#".contains(letter);
        if group.len() > MAX_NAME || !group.chars().all(is_allowed) {
            let rule = format!(
                "{group:?} is not a log group's name: use up to {MAX_NAME} letters, digits and . _ - / #"
            );
            return Err(("awslogs-group", rule));
        }
        let name = self.stream_name(source);
        if name.contains([':', '*']) || !(1..=MAX_NAME).contains(&name.chars().count()) {
            let rule = format!(
                "{name:?} is not a log stream's name: use 1 to {MAX_NAME} characters, without : and *"
            );
            return Err((if self.stream == Stream::Tag { "tag" } else { "awslogs-stream" }, rule));
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct Sink {
    target: Target,
    url: String,
    client: Client,
    signer: Signer<Credential>,
}

impl Sink {
    pub(crate) async fn open(target: Target) -> Result<Self, Error> {
        let client = crate::client().build().map_err(unavailable)?;
        let context = signing::context(&client);
        let region = match target.region.clone().or_else(|| std::env::var("AWS_REGION").ok()) {
            None => IMDSv2RegionProvider::new().resolve_region(&context).await.ok().flatten(),
            given => given,
        };
        let region = region.ok_or_else(|| Error::Unavailable("no region: set awslogs-region".to_owned()))?;
        let url = match &target.endpoint {
            Some(endpoint) => endpoint.to_string(),
            None if region.starts_with("cn-") => format!("https://logs.{region}.amazonaws.com.cn/"),
            None => format!("https://logs.{region}.amazonaws.com/"),
        };
        let signer =
            Signer::new(context, DefaultCredentialProvider::new(), RequestSigner::new("logs", &region));
        Ok(Self { target, url, client, signer })
    }

    /// Creates stream and group only when they are missing, so that a policy which allows writing alone is enough.
    pub(crate) async fn send(&self, source: &Source, lines: &[Line<'_>]) -> Result<(), Error> {
        let name = self.target.stream_name(source);
        let stream = json!({ "logGroupName": self.target.group, "logStreamName": name });
        let event = |line: &Line<'_>| json!({ "timestamp": line.time_ns / 1_000_000, "message": line.text });
        let mut events = stream.clone();
        events["logEvents"] = lines.iter().map(event).collect();
        let answer = match self.call("PutLogEvents", &events).await {
            Err(Error::NotFound(_)) if self.target.create_stream => {
                // Whatever is wrong here, it is not the lines: they are kept for a retry.
                self.create(&stream).await.map_err(|error| Error::Unavailable(error.to_string()))?;
                self.call("PutLogEvents", &events).await?
            }
            outcome => outcome?,
        };
        rejected(&answer["rejectedLogEventsInfo"], lines.len())
            .map_or(Ok(()), |why| Err(Error::Rejected(why)))
    }

    async fn create(&self, stream: &Value) -> Result<Value, Error> {
        match self.call("CreateLogStream", stream).await {
            Err(Error::NotFound(_)) if self.target.create_group => {
                self.call("CreateLogGroup", &json!({ "logGroupName": self.target.group })).await?;
                self.call("CreateLogStream", stream).await
            }
            outcome => outcome,
        }
    }

    async fn call(&self, action: &str, body: &Value) -> Result<Value, Error> {
        let body = body.to_string();
        let request = http::Request::post(&self.url)
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("Logs_20140328.{action}"))
            .header("x-amz-content-sha256", hex::encode(digest(&SHA256, body.as_bytes())))
            .body(body);
        check(signing::send(&self.client, &self.signer, request).await?, classify).await
    }
}

/// Which of `count` lines a successful request has dropped.
fn rejected(info: &Value, count: usize) -> Option<String> {
    let index = |name: &str| usize::try_from(info[name].as_u64()?).ok();
    let old = index("tooOldLogEventEndIndex").max(index("expiredLogEventEndIndex"));
    let new = index("tooNewLogEventStartIndex").map(|first| count.saturating_sub(first));
    old.or(new)?;
    Some(format!(
        "CloudWatch dropped {} as too old and {} as too new; check this host's clock and the group's retention",
        old.unwrap_or(0),
        new.unwrap_or(0)
    ))
}

/// The error's name may have a namespace and `#` before it, and `:` and a URL after it.
fn classify(body: &Value, message: String) -> Error {
    let name = body["__type"].as_str().and_then(|name| name.split(':').next()?.rsplit('#').next());
    match name {
        Some("InvalidParameterException") => Error::Rejected(message),
        Some("ResourceNotFoundException") => Error::NotFound(message),
        _ => Error::Unavailable(message),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_cloudwatch_refuses_are_found_before_a_line_is_sent() {
        let source = Source { id: "ab".into(), tag: "nginx:1".into(), ..Source::default() };
        let check = |name: &str, value: &str| {
            let options = [("awslogs-group", "/ecs/shop"), (name, value)];
            let options = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            Target::new(&options.collect())?.check(&source)
        };
        assert_eq!(check("awslogs-stream", "web/1 ä"), Ok(()));
        for (name, value) in [
            ("tag", "{{.ImageName}}"),
            ("awslogs-stream", "a*"),
            ("awslogs-group", "a b"),
            ("awslogs-force-flush-interval-seconds", "0"),
        ] {
            assert_eq!(check(name, value).unwrap_err().0, name);
        }
    }

    #[test]
    fn lines_that_a_successful_request_dropped_are_counted() {
        assert_eq!(rejected(&Value::Null, 9), None);
        let info = json!({ "tooOldLogEventEndIndex": 2, "expiredLogEventEndIndex": 3, "tooNewLogEventStartIndex": 8 });
        assert!(rejected(&info, 9).unwrap().contains("3 as too old and 1 as too new"));
    }
}
