//! The registry client: manifests and blobs over the distribution API, both ways.
//!
//! A registry is not trusted: answers are bounded in size and time, digests decide what is content, and credentials
//! go to the registry they are for and to the token service that it names over TLS (`registry/auth.rs`), and along with no
//! redirect. These are followed here by hand, so that is plain to see (`registry/transport.rs`). Registries on this host
//! are spoken to in plain http. What an administrator says of single registries is in `registry/settings.rs`.
//!
//! How the registries of the world differ from each other and from the specification is in `tests/hosted`: one table each,
//! with sources.
//!
//! Deliberately absent: foreign layer URLs, and cookies.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use reqwest::header::HeaderName;
use reqwest::{Method, Response};
use tokio::sync::Semaphore;
use tokio::sync::mpsc::Sender;

use self::memo::Memo;
use self::origin::{Origin, Target};
use self::retry::Failure;
use self::tokens::Tokens;
use self::transport::{Request, Transport};
use super::{PullError, Reference};
use crate::content::{ContentStore, Digest};

pub use self::credentials::Credentials;
pub(super) use self::manifest::Fetched;
pub use self::search::FoundRepository;
pub use self::settings::{RegistrySettings, SettingsError};
pub(super) use self::upload::{Brought, Sent};

mod auth;
mod blob;
mod challenge;
mod client;
mod credentials;
mod manifest;
mod memo;
mod origin;
mod outgoing;
mod parts;
mod referrers;
mod refusal;
mod retry;
mod scheme;
mod search;
mod self_signed;
mod settings;
mod tags;
mod tokens;
mod transport;
mod trust_rules;
mod upload;

/// How registries are spoken to.
#[derive(Debug, Clone)]
pub struct RegistryOptions {
    /// What is known of single registries.
    pub settings: RegistrySettings,
    /// Docker's configuration with credentials; by default `$DOCKER_CONFIG/config.json` or `~/.docker/config.json`.
    pub docker_config: Option<PathBuf>,
    /// Until a connection stands.
    pub connect_timeout: Duration,
    /// Without a byte arriving.
    pub stall_timeout: Duration,
    /// Before the second try; doubled before each further one.
    pub retry_delay: Duration,
    /// Bytes of one part of a large layer, where parts are fetched side by side.
    pub segment: u64,
}

impl Default for RegistryOptions {
    fn default() -> Self {
        Self {
            settings: RegistrySettings::default(),
            docker_config: registry_credentials::default_path(),
            connect_timeout: Duration::from_secs(10),
            stall_timeout: Duration::from_secs(30),
            retry_delay: Duration::from_millis(250),
            segment: 8 << 20,
        }
    }
}

/// The cluster's own registry. A node reaches it through itself, so it needs neither DNS nor a certificate for that.
#[derive(Debug, Clone)]
pub struct ClusterRegistry {
    /// As in references.
    pub host: String,
    /// Where this node serves it, in plain HTTP.
    pub address: std::net::SocketAddr,
    /// By registry, the namespace that caches it. That is asked as the last of its mirrors.
    pub caches: HashMap<String, String>,
    /// For those namespaces.
    pub cache_login: Credentials,
}

/// What a registry took a manifest or a blob for.
const DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");
/// Said by a registry that lists by itself what is about another manifest (OCI distribution 1.1).
const SUBJECT: HeaderName = HeaderName::from_static("oci-subject");
/// So long a mirror that did not work is not asked again.
const MIRROR_REST: Duration = Duration::from_secs(30);

/// A client for all registries.
#[derive(Debug)]
pub(crate) struct Registry {
    transport: Transport,
    tokens: Tokens,
    cluster: Mutex<Option<ClusterRegistry>>,
    /// Mirrors that did not work, and when.
    resting: Mutex<HashMap<String, Instant>>,
    /// Room for parts of blobs that wait for their turn.
    parts: Semaphore,
    /// The platforms of images.
    pub(super) platforms: Memo<Vec<crate::Platform>>,
    /// The manifests of signatures.
    pub(super) signatures: Memo<Bytes>,
}

/// What is asked for, as whom, and who hears of it.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    pub(super) image: &'a Reference,
    /// Given with the request; else the host's own are taken.
    pub(super) login: Option<&'a Credentials>,
    /// Whether mirrors may answer.
    pub(super) mirrors: bool,
    /// Hears of waits: why, and how long.
    pub(super) tell: &'a (dyn Fn(&str, Duration) + Send + Sync),
}

/// A blob to fetch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wanted<'a> {
    /// "layer" or "configuration".
    pub(super) what: &'static str,
    pub(super) digest: &'a Digest,
    pub(super) size: u64,
    /// So many bytes of it are here already, from its beginning on.
    pub(super) done: u64,
}

impl Registry {
    pub(super) fn new(options: RegistryOptions) -> Self {
        Self {
            tokens: Tokens::new(options.docker_config.clone()),
            transport: Transport::new(options),
            resting: Mutex::default(),
            cluster: Mutex::default(),
            parts: Semaphore::new(parts::PLACES),
            platforms: Memo::default(),
            signatures: Memo::default(),
        }
    }

    fn options(&self) -> &RegistryOptions {
        &self.transport.options
    }

    pub(super) fn set_cluster(&self, registry: Option<ClusterRegistry>) {
        *self.cluster.lock() = registry;
    }

    /// The trust rules of the host's administrator.
    pub(super) fn host_policy(&self) -> Arc<container_spec::trust::Policy> {
        Arc::clone(&self.options().settings.trust)
    }

    /// Whether somebody else than the registry itself may answer for it.
    pub(super) fn has_mirrors(&self, image: &Reference) -> bool {
        !self.options().settings.of(image.domain()).mirrors.is_empty() || self.is_cached(image.domain())
    }

    pub(super) fn is_cached(&self, host: &str) -> bool {
        self.cluster.lock().as_ref().is_some_and(|cluster| cluster.caches.contains_key(host))
    }

    /// Fetches a blob into `sink`, which checks its digest; `progress` hears how many bytes are here so far. Where a
    /// connection breaks the next one goes on from there.
    pub(super) async fn blob(
        &self,
        access: Access<'_>,
        wanted: Wanted<'_>,
        sink: &Sender<Bytes>,
        progress: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<(), PullError> {
        blob::fetch(self, access, wanted, sink, progress).await
    }

    /// Every tag of the image's repository.
    pub(super) async fn tags(&self, access: Access<'_>) -> Result<Vec<Reference>, PullError> {
        tags::list(self, access).await
    }

    /// At most so many repositories of a registry that have to do with `term`.
    pub(super) async fn search(
        &self,
        name: &str,
        term: &str,
        most: usize,
        login: Option<&Credentials>,
    ) -> Result<Vec<FoundRepository>, PullError> {
        search::search(self, name, term, most, login).await
    }

    /// Brings a blob of the content store there.
    pub(super) async fn upload(
        &self,
        content: &Arc<dyn ContentStore>,
        access: Access<'_>,
        blob: Sent<'_>,
        progress: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<Brought, PullError> {
        upload::upload(self, content, access, blob, progress).await
    }

    /// Puts a manifest there, under a tag or its own digest, once all that it names is there. One that is about another one
    /// is found from that afterwards.
    pub(super) async fn put_manifest(
        &self,
        access: Access<'_>,
        version: &str,
        bytes: &[u8],
        kind: &str,
        digest: &Digest,
    ) -> Result<(), PullError> {
        let target = Target { push: true, ..self.own(&access).await };
        let what = format!("manifest {}", access.image.within_registry());
        let path = format!("/v2/{}/manifests/{version}", target.repository);
        let body = Some((kind, Bytes::copy_from_slice(bytes)));
        let request = Request { method: Method::PUT, body, ..Request::get(&target.origin, &path, &what) };
        let attempt = || async {
            let response = self.send(&target, &request).await;
            let response = response.map_err(|failure| failure.explained(&target.origin, &what))?;
            taken(&response, digest, &request)?;
            Ok(response.headers().contains_key(SUBJECT))
        };
        match retry::run(self.options(), &access, attempt).await? {
            true => Ok(()),
            false => Box::pin(referrers::note(self, access, bytes, kind, digest)).await,
        }
    }

    /// Asks a registry whether it takes these credentials. One that asks for none takes any.
    pub(super) async fn check_login(&self, name: &str, login: &Credentials) -> Result<(), PullError> {
        let target = Target {
            origin: self.origin(name).await,
            repository: String::new(),
            push: false,
            sources: Vec::new(),
            login: Some(login.clone()),
        };
        let request = Request::get(&target.origin, "/v2/", "the login");
        let asked = self.send(&target, &request).await;
        let asked = asked.map_err(|failure| failure.explained(&target.origin, "the login"));
        match asked {
            Ok(_) => Ok(()),
            Err(Failure::Final(PullError::Denied { registry, .. })) => {
                Err(PullError::WrongLogin { registry })
            }
            Err(Failure::Final(error) | Failure::Transient(error) | Failure::Later(error, _)) => Err(error),
            Err(Failure::Refused(_) | Failure::Challenged(_)) => Err(PullError::Interrupted),
        }
    }

    /// A registry, and how it is spoken to.
    async fn origin(&self, name: &str) -> Origin {
        if let Some(cluster) = self.cluster.lock().as_ref().filter(|cluster| cluster.host == name) {
            return Origin { name: name.to_owned(), base: format!("http://{}", cluster.address) };
        }
        let mut origin = Origin::of(name, &self.options().settings);
        self.transport.settle(&mut origin).await;
        origin
    }

    /// The image's own registry.
    async fn own(&self, access: &Access<'_>) -> Target {
        Target::own(access, self.origin(access.image.domain()).await)
    }

    /// Where an image can be read, without mirrors that failed a moment ago.
    async fn readable(&self, access: &Access<'_>) -> Vec<Target> {
        let mut targets = Vec::new();
        let mirrors = self.options().settings.of(access.image.domain()).mirrors;
        for mirror in
            mirrors.into_iter().filter(|mirror| access.mirrors && !self.is_backing_off(&mirror.host))
        {
            targets.push(Target::mirror(access, self.origin(&mirror.host).await, &mirror.prefix));
        }
        let cluster = self
            .cluster
            .lock()
            .clone()
            .filter(|cluster| access.mirrors && !self.is_backing_off(&cluster.host));
        if let Some(cluster) = cluster
            && let Some(namespace) = cluster.caches.get(access.image.domain())
        {
            let cache = Target::mirror(access, self.origin(&cluster.host).await, &format!("{namespace}/"));
            targets.push(Target { login: Some(cluster.cache_login), ..cache });
        }
        targets.push(self.own(access).await);
        targets
    }

    fn is_backing_off(&self, mirror: &str) -> bool {
        let resting = self.resting.lock();
        resting.get(mirror).is_some_and(|since| since.elapsed() < MIRROR_REST)
    }

    /// Notes why a mirror is passed over. One that merely lacks an image is as good as before.
    fn rest(&self, mirror: &Target, error: &PullError) {
        let name = &mirror.origin.name;
        let lacks = matches!(error, PullError::Status { status, .. } if status.starts_with("404"));
        if lacks || matches!(error, PullError::NotFound { .. }) {
            tracing::debug!(mirror = name, "the mirror does not have it");
            return;
        }
        tracing::warn!(mirror = name, %error, "skipping a mirror");
        let mut resting = self.resting.lock();
        resting.retain(|_, since| since.elapsed() < MIRROR_REST);
        resting.insert(name.clone(), Instant::now());
    }

    /// Sends a request with what credentials it needs.
    async fn send(&self, target: &Target, request: &Request<'_>) -> Result<Response, Failure> {
        if target.origin.name == crate::reference::DOMAIN {
            return Err(Failure::Final(crate::error::no_registry()));
        }
        let send =
            |header: Option<String>| async move { self.transport.send(request, header.as_deref()).await };
        self.with_login(target, request, send).await
    }

    /// Sends something with the credentials that worked last time, or those the registry asks for. When the former may have
    /// run out new ones are fetched, once.
    async fn with_login<F: Future<Output = Result<Response, Failure>>>(
        &self,
        target: &Target,
        request: &Request<'_>,
        send: impl Fn(Option<String>) -> F,
    ) -> Result<Response, Failure> {
        let known = self.tokens.known(target);
        let failure = match send(known.clone()).await {
            Ok(response) => return Ok(response),
            Err(failure) => failure,
        };
        let stale = known.is_some() && failure.may_be_stale();
        if let Some(header) = known.filter(|_| stale || matches!(failure, Failure::Challenged(_))) {
            self.tokens.forget(&header);
        }
        let challenge = match failure {
            Failure::Challenged(challenge) => challenge,
            // It does not say what it wants instead; whoever asks without any is told.
            failure if stale => {
                match self.transport.send(&Request::get(request.origin, "/v2/", request.what), None).await {
                    Err(Failure::Challenged(challenge)) => challenge,
                    _ => return Err(failure),
                }
            }
            failure => return Err(failure),
        };
        // On the heap: it is large, and seldom needed.
        let authorization = Box::pin(auth::answer(&self.transport, request, target, &challenge)).await?;
        let authorization = authorization.ok_or_else(|| Failure::Final(denied(request)))?;
        match send(Some(authorization.header.clone())).await {
            Err(Failure::Challenged(_)) => Err(Failure::Final(denied(request))),
            Ok(response) => {
                self.tokens.remember(target, authorization);
                Ok(response)
            }
            outcome => outcome,
        }
    }
}

/// Refuses an answer by which a registry took something else than it was sent. Computed by another algorithm it says nothing
/// of ours.
fn taken(response: &Response, digest: &Digest, request: &Request<'_>) -> Result<(), Failure> {
    let theirs =
        transport::text(response.headers(), &DIGEST).and_then(|theirs| theirs.parse::<Digest>().ok());
    match theirs {
        Some(theirs) if theirs.algorithm() == digest.algorithm() && theirs != *digest => Err(Failure::Final(
            request.unacceptable("it reported a different digest than that of the uploaded content"),
        )),
        _ => Ok(()),
    }
}

fn denied(request: &Request<'_>) -> PullError {
    PullError::Denied { registry: request.origin.name.clone(), what: request.what.to_owned() }
}
