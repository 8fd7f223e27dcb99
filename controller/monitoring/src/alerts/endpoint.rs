//! The secret part of a receiver, and the requests to it. No error names its URL or quotes its answer.

use std::collections::BTreeMap;
use std::time::Duration;

use controller_base::cause::root_cause;
use controller_ca::{Ca, CaError};
use controller_core::object::alert::{Receiver, ReceiverKind};
use controller_core::{Sealed, SpecError, Timestamp};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use proto::v1;
use reqwest::{Client, Url};
use serde::{Deserialize, Serialize};

use super::mail::{self, Mail};
use super::message::{self, Message, Origin};

const TIMEOUT: Duration = Duration::from_secs(10);
/// URL, headers and template together.
const MAX_BYTES: usize = 32 << 10;
const MAX_HEADERS: usize = 32;
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
const ALERTMANAGER_PATH: &str = "/api/v2/alerts";

/// Why a receiver did not get a message.
#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error("its URL cannot be decrypted; add it again")]
    Sealed,
    #[error("its template failed: {0}")]
    Template(String),
    #[error("{0}")]
    Request(String),
    #[error("it answered {0}")]
    Status(StatusCode),
    #[error("it answered {0}, and asks for a pause of {seconds} s", seconds = .1.as_secs())]
    RateLimited(StatusCode, Duration),
}

impl SendError {
    /// Whether another message might get through.
    pub(super) fn is_about_message(&self) -> bool {
        use StatusCode as Code;
        matches!(
            self,
            Self::Template(_)
                | Self::Status(Code::BAD_REQUEST | Code::PAYLOAD_TOO_LARGE | Code::UNPROCESSABLE_ENTITY)
        )
    }
}

/// Stored encrypted: some services want their key in a header, or in the body.
#[derive(Serialize, Deserialize)]
pub(crate) struct Endpoint {
    url: String,
    headers: BTreeMap<String, String>,
    pub(super) template: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mail: Option<Mail>,
}

impl Endpoint {
    /// Checks what a user has given.
    pub(crate) fn new(
        kind: ReceiverKind,
        url: &str,
        headers: BTreeMap<String, String>,
        template: String,
        mail: Option<v1::MailSettings>,
    ) -> Result<Self, SpecError> {
        let invalid = |field: &str, rule: &str| SpecError { field: field.to_owned(), rule: rule.to_owned() };
        let header_bytes: usize = headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        if url.len() + header_bytes + template.len() > MAX_BYTES || headers.len() > MAX_HEADERS {
            let rule = format!(
                "can have at most {MAX_HEADERS} headers, and {MAX_BYTES} bytes with URL and template"
            );
            return Err(invalid("receiver", &rule));
        }
        let url = url.trim_start_matches('\u{feff}').trim();
        // The parser would drop line breaks and tabs, and join what they separate.
        if url.contains(char::is_control) {
            return Err(invalid("url", "must be one URL on one line"));
        }
        if kind == ReceiverKind::Mail {
            if !headers.is_empty() || !template.is_empty() {
                return Err(invalid("receiver", "one of type mail has no headers and no template"));
            }
            let url = Url::parse(url).map_err(|_| mail::bad_url())?;
            let mail = Some(Mail::new(&url, mail.unwrap_or_default())?);
            return Ok(Self { url: url.into(), headers, template, mail });
        }
        if mail.is_some() {
            return Err(invalid("type", "only the type mail has a sender, recipients, a password and a CA"));
        }
        let mut url = Url::parse(url)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"))
            .ok_or_else(|| invalid("url", "must be a URL that begins with https:// or http://"))?;
        if kind == ReceiverKind::Alertmanager {
            let prefix = url.path().trim_end_matches('/').trim_end_matches(ALERTMANAGER_PATH);
            url.set_path(&format!("{prefix}{ALERTMANAGER_PATH}"));
        }
        if kind != ReceiverKind::Webhook && !template.is_empty() {
            return Err(invalid("template", "only a receiver of type webhook can have one"));
        }
        let now = Timestamp::default();
        message::of(kind, &template, &Origin::default(), &[&message::example(now)], now)
            .map_err(|why| invalid("template", &why))?;
        let endpoint = Self { url: url.into(), headers, template, mail: None };
        endpoint
            .header_map()
            .ok_or_else(|| invalid("header", "has a character that HTTP does not allow there"))?;
        Ok(endpoint)
    }

    /// The part of its URL that may be shown.
    pub(crate) fn host(&self) -> String {
        Url::parse(&self.url).ok().and_then(|url| url.host_str().map(str::to_owned)).unwrap_or_default()
    }

    /// Encrypts it for the receiver with this name.
    pub(crate) fn seal(&self, ca: &Ca, name: &str) -> Result<Sealed, CaError> {
        let plain = serde_json::to_vec(self).unwrap_or_default();
        Ok(Sealed(ca.seal(&purpose(name), &plain)?.into()))
    }

    pub(super) fn open(ca: &Ca, receiver: &Receiver) -> Option<Self> {
        serde_json::from_slice(&ca.unseal(&purpose(&receiver.name), &receiver.endpoint.0)?).ok()
    }

    pub(super) async fn send(&self, message: Message) -> Result<(), SendError> {
        let failed = |error: reqwest::Error| SendError::Request(root_cause(&error.without_url()));
        tls_provider::install();
        if let Some(mail) = &self.mail {
            return mail.send(&message.subject, message.body).await.map_err(SendError::Request);
        }
        let mut client = Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .timeout(TIMEOUT)
            .user_agent(concat!("roadstead/", env!("CARGO_PKG_VERSION")));
        if self.url.starts_with("http:") {
            // It must work on a host without the system's CAs.
            client = client.tls_certs_only([]);
        }
        let mut request =
            client.build().map_err(failed)?.request(message.method, &self.url).body(message.body);
        for (name, value) in message.headers {
            request = request.header(name, value);
        }
        let response = request.headers(self.header_map().unwrap_or_default()).send().await.map_err(failed)?;
        match response.status() {
            status if status.is_success() => Ok(()),
            status if let Some(pause) = retry_after(response.headers()) => {
                Err(SendError::RateLimited(status, pause))
            }
            status => Err(SendError::Status(status)),
        }
    }

    fn header_map(&self) -> Option<HeaderMap> {
        let header = |name: &str, value: &str| {
            Some((HeaderName::try_from(name.trim()).ok()?, HeaderValue::try_from(value.trim()).ok()?))
        };
        self.headers.iter().map(|(name, value)| header(name, value)).collect()
    }
}

/// The header has seconds or a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(http::header::RETRY_AFTER)?.to_str().ok()?.trim();
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let until_date = || {
        jiff::fmt::rfc2822::parse(text)
            .ok()?
            .timestamp()
            .duration_since(jiff::Timestamp::now())
            .try_into()
            .ok()
    };
    Some(seconds.or_else(until_date)?.min(MAX_RETRY_AFTER))
}

fn purpose(name: &str) -> String {
    format!("alert receiver {name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date_and_at_most_an_hour() {
        let seconds = |text: &str| {
            retry_after(&HeaderMap::from_iter([(http::header::RETRY_AFTER, text.parse().unwrap())]))
                .map(|pause| pause.as_secs())
        };
        assert_eq!(
            ["300", "1.5", "Fri, 01 Jan 2100 00:00:00 GMT", "-1", "soon"].map(seconds),
            [Some(300), Some(1), Some(3600), None, None]
        );
    }

    #[test]
    fn alertmanager_is_named_with_or_without_its_path() {
        for url in ["http://am:9093/x", "\u{feff}http://am:9093/x/\r\n", "HTTP://am:9093/x/api/v2/alerts"] {
            let endpoint =
                Endpoint::new(ReceiverKind::Alertmanager, url, BTreeMap::new(), String::new(), None);
            assert_eq!(endpoint.unwrap().url, "http://am:9093/x/api/v2/alerts");
        }
    }

    #[test]
    fn what_could_never_be_sent_is_refused_at_once() {
        let refused = |url: &str, header: &str, template: &str| {
            let headers = [("a".to_owned(), header.to_owned())].into();
            Endpoint::new(ReceiverKind::Webhook, url, headers, template.to_owned(), None)
                .err()
                .map(|error| error.field)
        };
        assert_eq!(refused("https://a.test", "b", r#"{"text": {{json .summary}}}"#), None);
        assert_eq!(refused("a.test/hook", "b", "").unwrap(), "url");
        assert_eq!(refused("https://a.test/1\nhttps://a.test/2", "b", "").unwrap(), "url");
        assert_eq!(refused("https://a.test", "b\r\nc: d", "").unwrap(), "header");
        assert_eq!(refused("https://a.test", "b", "{{.nothing}}").unwrap(), "template");
        assert_eq!(refused("https://a.test", "b", r#"{"text": "{{.summary}}"}"#).unwrap(), "template");
    }
}
