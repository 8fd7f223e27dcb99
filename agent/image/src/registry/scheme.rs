//! Registries on loopback and those that `--insecure-registry` names: whether one speaks TLS is found out. As with Docker
//! TLS comes first, with whatever certificate, and plain http when there is none
//! (<https://docs.docker.com/reference/cli/dockerd/#insecure-registries>).

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::origin::Origin;
use super::retry::Failure;
use super::settings::{Insecure, is_local};
use super::transport::{Request, Transport};
use crate::PullError;

/// So long it is taken to stay as it was found.
const SURE: Duration = Duration::from_secs(600);
/// The same when nobody answered.
const UNSURE: Duration = Duration::from_secs(10);
/// The same on loopback, where asking costs little and people restart a registry with other settings.
const LOOPBACK: Duration = Duration::from_secs(1);

/// What was found out: whether it is plain http, and until when that counts.
#[derive(Debug, Default)]
pub(super) struct Schemes(Mutex<HashMap<String, (bool, Instant)>>);

impl Transport {
    /// Chooses between TLS and plain http for a registry that may speak either.
    pub(super) async fn settle(&self, origin: &mut Origin) {
        let settings = &self.options.settings;
        if settings.is_unconfigured_loopback(&origin.name) {
            origin.base = format!("https://{}", origin.name);
        } else if settings.insecure_of(&origin.name) != Insecure::Any {
            return;
        }
        let known = |schemes: &Schemes| {
            let found = schemes.0.lock();
            found.get(&origin.name).filter(|(_, until)| Instant::now() < *until).map(|(plain, _)| *plain)
        };
        let plain = match known(&self.schemes) {
            Some(plain) => plain,
            None => Box::pin(self.is_plain(origin)).await,
        };
        if plain {
            origin.base = format!("http://{}", origin.name);
        }
    }

    async fn is_plain(&self, origin: &Origin) -> bool {
        let request = Request::get(origin, "/v2/", "the TLS check");
        let Ok(url) = request.url() else { return false };
        let begun = Instant::now();
        let (plain, lasts) = match self.send_once(&url, None, &request).await {
            Ok(_) => (false, SURE),
            Err(Failure::Final(PullError::NoTls { .. })) => (true, SURE),
            Err(_) => (true, UNSURE),
        };
        // Some plain servers answer TLS with silence, which is not waited for every second.
        let lasts = if is_local(&origin.name) && begun.elapsed() < LOOPBACK { LOOPBACK } else { lasts };
        let mut found = self.schemes.0.lock();
        found.retain(|_, (_, until)| begun < *until);
        found.insert(origin.name.clone(), (plain, Instant::now() + lasts));
        plain
    }
}
