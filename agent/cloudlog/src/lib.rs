//! Sends log lines to hosted services, with the options and records of Docker's drivers `awslogs`, `gcplogs` and `splunk`.
//!
//! A [`Target`] is what the options say, and is read without any IO. A [`Sink`] is a client for one. Buffering and
//! retries are the caller's.
#![forbid(unsafe_code)]

pub mod aws;
pub mod gcp;
mod signing;
pub mod splunk;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use reqwest::{Client, ClientBuilder, Response, StatusCode, Url};
use serde_json::Value;

/// The most that is read of an error's body. Google's lists every line that it refused.
const MAX_ERROR_BYTES: usize = 1 << 20;
/// The most of it that is shown.
const MAX_SHOWN_BYTES: usize = 1024;
/// The time for one request.
const TIMEOUT: Duration = Duration::from_secs(30);
/// CloudWatch refuses a request whose lines are more than a day apart.
const BATCH_SPAN_NS: u64 = 23 * 3_600 * 1_000_000_000;

/// The container that lines come from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Source {
    /// The name of its host.
    pub host: String,
    /// Its id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The name of its image.
    pub image: String,
    /// The id of its image.
    pub image_id: String,
    /// Its program, with arguments.
    pub command: String,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: u64,
    /// The option `tag`, filled in.
    pub tag: String,
    /// Labels and variables that were asked for.
    pub extra: BTreeMap<String, String>,
}

/// One line of a log.
#[derive(Debug, Clone)]
pub struct Line<'a> {
    /// When it was written, in nanoseconds since 1970.
    pub time_ns: u64,
    /// It went to standard error.
    pub stderr: bool,
    /// Without its line feed.
    pub text: Cow<'a, str>,
}

/// The name of an option, and what is wrong with its value.
pub type Wrong = (&'static str, String);

/// Why lines were not delivered.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The service is unreachable, busy, or refuses the credentials. A retry may work.
    #[error("{0}")]
    Unavailable(String),
    /// The service will never take these lines, or has taken only some of them.
    #[error("{0}")]
    Rejected(String),
    /// The request is too large. One with fewer lines may work.
    #[error("{0}")]
    TooLarge(String),
    /// The log group or stream does not exist. A retry works once it does.
    #[error("{0}")]
    NotFound(String),
}

/// Where lines go.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// Amazon CloudWatch Logs.
    Aws(aws::Target),
    /// Google Cloud Logging.
    Gcp(gcp::Target),
    /// Splunk's HTTP Event Collector.
    Splunk(splunk::Target),
}

/// What one request carries at most, and how long lines wait for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Lines.
    pub lines: usize,
    /// Bytes of text, and the `overhead` of each line.
    pub bytes: usize,
    /// Bytes that a line adds beside its text.
    pub overhead: usize,
    /// The size up to which the pieces of a long line are joined, if they are.
    pub joined_bytes: Option<usize>,
    /// How long a request that is not full waits for more lines.
    pub interval: Duration,
}

impl Target {
    /// The limits for the lines of a container. They are those of Docker's drivers.
    #[must_use]
    pub fn limits(&self, source: &Source) -> Limits {
        let extra: usize = source.extra.iter().map(|(name, value)| name.len() + value.len() + 6).sum();
        let repeated = |bytes, seconds| Limits {
            lines: 1000,
            bytes,
            overhead: 512 + source.tag.len() + source.command.len() + extra,
            joined_bytes: None,
            interval: Duration::from_secs(seconds),
        };
        match self {
            Self::Aws(target) => target.limits(),
            Self::Gcp(_) => repeated(1 << 20, 1),
            Self::Splunk(_) => repeated(768 << 10, 5),
        }
    }

    /// Whether a line with this text is sent.
    #[must_use]
    pub fn takes(&self, text: &str) -> bool {
        match self {
            Self::Aws(_) => !text.is_empty(),
            Self::Gcp(_) => true,
            Self::Splunk(target) => target.takes(text),
        }
    }

    /// Checks what the options mean for this container.
    pub fn check(&self, source: &Source) -> Result<(), Wrong> {
        match self {
            Self::Aws(target) => target.check(source),
            Self::Gcp(_) | Self::Splunk(_) => Ok(()),
        }
    }
}

/// A client for one [`Target`].
#[derive(Debug)]
pub struct Sink(Service);

#[derive(Debug)]
enum Service {
    Aws(aws::Sink),
    Gcp(gcp::Sink),
    Splunk(splunk::Sink),
}

impl Sink {
    /// Prepares the client.
    pub async fn open(target: &Target) -> Result<Self, Error> {
        Ok(Self(match target.clone() {
            Target::Aws(target) => Service::Aws(aws::Sink::open(target).await?),
            Target::Gcp(target) => Service::Gcp(gcp::Sink::open(target).await?),
            Target::Splunk(target) => Service::Splunk(splunk::Sink::open(target).await?),
        }))
    }

    /// Sends one of [`batches`].
    ///
    /// # Errors
    /// With what the service said.
    pub async fn send(&self, source: &Source, lines: &[Line<'_>]) -> Result<(), Error> {
        match &self.0 {
            Service::Aws(sink) => sink.send(source, lines).await,
            Service::Gcp(sink) => sink.send(source, lines).await,
            Service::Splunk(sink) => sink.send(source, lines).await,
        }
    }
}

/// Cuts lines into runs that fit one request: small enough, and in the order of their times.
pub fn batches<'a>(mut lines: &'a [Line<'a>], limits: Limits) -> Vec<&'a [Line<'a>]> {
    let mut batches = Vec::new();
    while let [first, ..] = lines {
        let mut bytes = first.text.len() + limits.overhead;
        let latest = first.time_ns.saturating_add(BATCH_SPAN_NS);
        let fitting = lines.windows(2).take(limits.lines.saturating_sub(1)).take_while(|pair| {
            bytes += pair[1].text.len() + limits.overhead;
            bytes <= limits.bytes && (pair[0].time_ns..latest).contains(&pair[1].time_ns)
        });
        let (batch, rest) = lines.split_at(1 + fitting.count());
        batches.push(batch);
        lines = rest;
    }
    batches
}

/// A driver's options.
#[derive(Debug)]
pub struct Options<'a>(pub &'a BTreeMap<String, String>);

impl Options<'_> {
    /// The value of an option, unless it is empty.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<String> {
        self.0.get(name).filter(|value| !value.is_empty()).cloned()
    }

    /// The value of an option that is true or false.
    pub fn flag(&self, name: &'static str, default: bool) -> Result<bool, Wrong> {
        match self.text(name).map(|text| text.to_lowercase()).as_deref() {
            None => Ok(default),
            Some("1" | "t" | "true") => Ok(true),
            Some("0" | "f" | "false") => Ok(false),
            Some(other) => Err((name, format!("{other:?} is neither true nor false"))),
        }
    }

    fn url(&self, name: &'static str) -> Result<Option<Url>, Wrong> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let url = Url::parse(&text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        url.map(Some).ok_or_else(|| (name, format!("{text:?} is not an http:// or https:// address")))
    }
}

fn required(name: &'static str) -> Wrong {
    (name, "required by this log driver".to_owned())
}

fn client() -> ClientBuilder {
    tls_provider::install();
    Client::builder().user_agent(concat!("roadstead/", env!("CARGO_PKG_VERSION"))).timeout(TIMEOUT)
}

/// An error with all its causes.
fn unavailable(error: impl std::error::Error) -> Error {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    Error::Unavailable(causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}")))
}

/// The JSON body of a successful response. `classify` gets the JSON body and the message of a 400, and decides by the service's
/// error code.
async fn check(mut response: Response, classify: fn(&Value, String) -> Error) -> Result<Value, Error> {
    let status = response.status();
    let mut body = Vec::new();
    while body.len() < MAX_ERROR_BYTES
        && let Ok(Some(piece)) = response.chunk().await
    {
        body.extend(piece.iter().take(MAX_ERROR_BYTES));
    }
    let shown = String::from_utf8_lossy(body.get(..MAX_SHOWN_BYTES).unwrap_or(&body));
    let message = format!("{status}: {}", shown.escape_debug());
    match status {
        status if status.is_success() => Ok(serde_json::from_slice(&body).unwrap_or_default()),
        StatusCode::PAYLOAD_TOO_LARGE => Err(Error::TooLarge(message)),
        StatusCode::BAD_REQUEST => Err(classify(&serde_json::from_slice(&body).unwrap_or_default(), message)),
        _ => Err(Error::Unavailable(message)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lengths(lines: &[(u64, usize)]) -> Vec<usize> {
        let line = |&(time_ns, bytes): &(u64, usize)| Line {
            time_ns,
            stderr: false,
            text: "x".repeat(bytes).into(),
        };
        let lines: Vec<Line<'_>> = lines.iter().map(line).collect();
        let limits =
            Limits { lines: 10, bytes: 129 << 10, overhead: 26, joined_bytes: None, interval: TIMEOUT };
        batches(&lines, limits).iter().map(|batch| batch.len()).collect()
    }

    #[test]
    fn a_batch_ends_at_its_size_after_a_day_and_where_the_clock_was_set_back() {
        assert_eq!(lengths(&[(1, 16 << 10); 20]), [8, 8, 4]);
        assert_eq!(lengths(&[(1, 1), (2, 1), (2 * BATCH_SPAN_NS, 1)]), [2, 1]);
        assert_eq!(lengths(&[(5, 1), (4, 1), (6, 1)]), [1, 2]);
        assert_eq!(lengths(&[(1, 1 << 20), (2, 1)]), [1, 1]);
        assert_eq!(lengths(&[(1, 1); 25]), [10, 10, 5]);
    }
}
