//! Registries that `--insecure-registry` names: whether one speaks TLS is found out. As with Docker TLS comes first, with
//! whatever certificate, and plain http when there is none
//! (<https://docs.docker.com/reference/cli/dockerd/#insecure-registries>).

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::origin::Origin;
use super::retry::Failure;
use super::settings::Insecure;
use super::transport::{Request, Transport};
use crate::PullError;

/// So long it is taken to stay as it was found.
const SURE: Duration = Duration::from_secs(600);
/// The same when nobody answered.
const UNSURE: Duration = Duration::from_secs(10);

/// What was found out: whether it is plain http, and until when that counts.
#[derive(Debug, Default)]
pub(super) struct Schemes(Mutex<HashMap<String, (bool, Instant)>>);

impl Transport {
    /// Makes an origin one of plain http if its registry speaks nothing else, and may.
    pub(super) async fn settle(&self, origin: &mut Origin) {
        if !origin.base.starts_with("https:")
            || self.options.settings.insecure_of(&origin.name) != Insecure::Any
        {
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
        let (plain, lasts) = match self.send_once(&url, None, &request).await {
            Ok(_) => (false, SURE),
            Err(Failure::Final(PullError::NoTls { .. })) => (true, SURE),
            Err(_) => (true, UNSURE),
        };
        let mut found = self.schemes.0.lock();
        found.insert(origin.name.clone(), (plain, Instant::now() + lasts));
        plain
    }
}
