//! Renewal information (RFC 9773): asks the directory when to renew each certificate. That is how it announces a revocation.
//!
//! When to ask next is only in the leader's memory, so the State changes only when an answer does.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use controller_base::clock::clock;
use controller_core::object::routing::{Issued, RouteSettings};
use controller_core::routes::certificates::attempt::{Fault, advised};
use controller_core::routes::certificates::limits::directory_wait;
use controller_core::routes::certificates::{self, ORDERS_GENERATION};
use controller_core::{State, Timestamp};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::http::Https;
use super::{CHECK_EVERY, Error, Vault, pem};

/// Between two questions about a certificate, unless the directory says otherwise.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// The same after a question that failed.
const RETRY_INTERVAL: Duration = Duration::from_secs(3600);
const MIN_INTERVAL: Duration = Duration::from_secs(60);
const MAX_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// The pause between questions about different certificates.
const PACE: Duration = Duration::from_millis(20);

/// When to ask next about each certificate, by its encrypted key.
type Schedule = BTreeMap<Arc<str>, Timestamp>;

/// Runs for as long as it is polled.
pub(super) async fn follow(vault: Vault) {
    let mut schedule = Schedule::new();
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let state = vault.store.state();
        let due = due(&state, &mut schedule);
        if due.is_empty() {
            continue;
        }
        let source = Source::find(&state.routing().settings).await;
        let mut outage = source.as_ref().err().map(next_after);
        for (host, issued) in due {
            let interval = match (&source, outage) {
                (_, Some(interval)) => interval,
                (Ok(Some(source)), None) => source.ask(&vault, host, issued).await.unwrap_or_else(|error| {
                    tracing::info!(host, %error, "cannot get renewal information");
                    // A directory that asks for a pause is not asked about the others either.
                    outage = source.https.retry_after();
                    next_after(&error)
                }),
                _ => DEFAULT_INTERVAL,
            };
            let next = clock().plus(interval.clamp(MIN_INTERVAL, MAX_INTERVAL));
            schedule.insert(Arc::clone(&issued.pair.key.0), next);
        }
    }
}

fn next_after(error: &Error) -> Duration {
    match error.fault() {
        Fault::RetryAfter { delay, .. } => delay,
        _ => RETRY_INTERVAL,
    }
}

/// The certificates to ask about now.
fn due<'a>(state: &'a State, schedule: &mut Schedule) -> Vec<(&'a str, &'a Issued)> {
    let now = clock();
    schedule.retain(|_, next| now < *next);
    if state.behind(ORDERS_GENERATION).is_some() || directory_wait(state.routing(), now).is_some() {
        return Vec::new();
    }
    let current =
        certificates::hosts(state, now).into_iter().filter_map(|host| Some((host.name, host.current()?)));
    current.filter(|(_, issued)| !schedule.contains_key(&issued.pair.key.0)).collect()
}

/// Where a directory has its renewal information.
struct Source {
    https: Https,
    url: String,
}

impl Source {
    /// `None` if the directory has none.
    async fn find(settings: &RouteSettings) -> Result<Option<Self>, Error> {
        let https = Https::new(&settings.acme_ca)?;
        let directory: Value = https.get(&settings.acme_directory).await?;
        let url = directory["renewalInfo"].as_str().map(|url| url.trim_end_matches('/').to_owned());
        Ok(url.map(|url| Self { https, url }))
    }

    /// Stores what the directory advises, and returns how long that holds.
    async fn ask(&self, vault: &Vault, host: &str, issued: &Issued) -> Result<Duration, Error> {
        let Some(id) = pem::identifier(&issued.pair.chain) else { return Ok(MAX_INTERVAL) };
        tokio::time::sleep(PACE).await;
        let answer: Value = self.https.get(&format!("{}/{id}", self.url)).await?;
        let window =
            window(&answer).ok_or_else(|| Error::Answer("it has no valid suggestedWindow".into()))?;
        let digest = Sha256::digest(&issued.pair.chain);
        let random = u16::from_be_bytes([digest[0], digest[1]]);
        let _deciding = vault.deciding.lock().await;
        let change = advised(vault.store.state().routing(), host, issued, window, random, clock());
        if let Some(change) = change {
            let explanation = answer["explanationURL"].as_str();
            tracing::info!(host, explanation, "the ACME directory advised when to renew a certificate");
            vault.change(change).await?;
        }
        Ok(self.https.retry_after().unwrap_or(DEFAULT_INTERVAL))
    }
}

fn window(answer: &Value) -> Option<Range<Timestamp>> {
    let [start, end] = ["start", "end"].map(|edge| {
        let time: jiff::Timestamp = answer["suggestedWindow"][edge].as_str()?.parse().ok()?;
        u64::try_from(time.as_millisecond()).ok().map(Timestamp)
    });
    Some(start?..end?).filter(|window| !window.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_window_needs_two_times_in_order() {
        let read =
            |start: &str, end: &str| window(&json!({ "suggestedWindow": { "start": start, "end": end } }));
        let early = "1970-01-01T00:00:01Z";
        let late = "1970-01-01T01:00:02.5+01:00";
        assert_eq!(read(early, late), Some(Timestamp(1000)..Timestamp(2500)));
        assert_eq!([read(late, early), read(early, early), read(early, "soon")], [None, None, None]);
        assert_eq!(window(&json!([])), None);
    }
}
