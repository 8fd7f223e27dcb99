//! Amazon CloudWatch Logs. Credentials are the agent's: its environment, `~/.aws`, or the role of the instance.

use std::collections::BTreeMap;

use reqsign_aws_v4::{Credential, DefaultCredentialProvider, IMDSv2RegionProvider, RequestSigner};
use reqsign_core::Signer;
use reqwest::{Client, Url};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};

use crate::{Error, Line, Options, Source, Wrong, check, required, signing, unavailable};

/// The options of the driver. The last two change nothing: lines are sent as they come, and wait in the local log.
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
    ///
    /// # Errors
    /// The first one that is missing or invalid.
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
        Ok(Self {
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
        let name = match &self.target.stream {
            Stream::Named(name) => name,
            Stream::Tag => &source.tag,
            Stream::ContainerId => &source.id,
        };
        let stream = json!({ "logGroupName": self.target.group, "logStreamName": name });
        let event = |line: &Line<'_>| json!({ "timestamp": line.time_ns / 1_000_000, "message": line.text });
        let mut events = stream.clone();
        events["logEvents"] = lines.iter().map(event).collect();
        match self.call("PutLogEvents", &events).await {
            Err(Error::NotFound(_)) if self.target.create_stream => {}
            outcome => return outcome,
        }
        match self.call("CreateLogStream", &stream).await {
            Err(Error::NotFound(_)) if self.target.create_group => {
                self.call("CreateLogGroup", &json!({ "logGroupName": self.target.group })).await?;
                self.call("CreateLogStream", &stream).await?;
            }
            outcome => outcome?,
        }
        self.call("PutLogEvents", &events).await
    }

    async fn call(&self, action: &str, body: &Value) -> Result<(), Error> {
        let body = body.to_string();
        let request = http::Request::post(&self.url)
            .header("content-type", "application/x-amz-json-1.1")
            .header("x-amz-target", format!("Logs_20140328.{action}"))
            .header("x-amz-content-sha256", hex::encode(digest(&SHA256, body.as_bytes())))
            .body(body);
        check(signing::send(&self.client, &self.signer, request).await?, classify).await
    }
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
