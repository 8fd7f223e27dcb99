//! The registries of the world, none of which a test can reach: a registry that keeps what it is sent and departs from the
//! specification as one of them does. Which does what, and who says so, is in `hosted/profiles.rs`; each plays the same
//! life of an image here.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;

use self::profiles::{Count, Login, Profile, Status};
use super::pushing::push;
use super::server::{Answer, Certificate, Seen, Server};
use super::*;
use crate::RegistrySettings;

mod profiles;

/// What the registry has, by repository and digest, and what is under way, by id.
#[derive(Default)]
pub(super) struct Kept {
    pub(super) blobs: BTreeMap<(String, Digest), Vec<u8>>,
    pub(super) manifests: BTreeMap<String, Vec<u8>>,
    pub(super) uploads: BTreeMap<String, Upload>,
    begun: usize,
}

pub(super) struct Upload {
    name: String,
    bytes: Vec<u8>,
    /// Lengths of what was sent by PATCH.
    pieces: Vec<usize>,
}

pub(super) type Shelf = Arc<Mutex<Kept>>;

/// A registry that takes what it is sent, and keeps to the specification.
pub(super) fn keep(shelf: &Shelf, request: &Seen) -> Answer {
    keep_as(&profiles::PLAIN, shelf, request)
}

fn value(query: &str, key: &str) -> Option<String> {
    let found = query.split('&').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))?;
    Some(found.replace("%3A", ":"))
}

fn refusal(status: u16, code: &str, message: &str) -> Answer {
    let body = json!({"errors": [{"code": code, "message": message}]}).to_string();
    Answer { status, ..Answer::ok(body.as_bytes()) }
}

fn keep_as(profile: &Profile, shelf: &Shelf, request: &Seen) -> Answer {
    let mut kept = shelf.lock();
    let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
    let (before, last) = path.rsplit_once('/').unwrap_or_default();
    if request.method == "POST" && path.ends_with("/blobs/uploads/") {
        let name = path.trim_start_matches("/v2/").trim_end_matches("/blobs/uploads/");
        return begin(profile, &mut kept, name, query);
    }
    if kept.uploads.contains_key(last) || before.ends_with("/uploads") {
        return upload(profile, &mut kept, request, last, query);
    }
    let Some((name, rest)) = path.strip_prefix("/v2/").and_then(|path| path.split_once("/blobs/")) else {
        return document(profile, &mut kept, request, path, query);
    };
    let key = (name.to_owned(), rest.parse().unwrap());
    kept.blobs.get(&key).map_or(Answer::status(404), |blob| Answer::ok(blob))
}

/// Manifests, and the tags that name them.
fn document(profile: &Profile, kept: &mut Kept, request: &Seen, path: &str, query: &str) -> Answer {
    if let Some(name) = path.strip_prefix("/v2/").and_then(|path| path.strip_suffix("/tags/list")) {
        let tags = kept.manifests.keys().filter_map(|key| key.strip_prefix(name)?.strip_prefix(' '));
        let mut tags: Vec<&str> = tags.filter(|tag| !tag.contains(':')).collect();
        // One at a time, whatever was asked for.
        tags.retain(|tag| value(query, "last").is_none_or(|last| **tag > *last));
        let page = json!({"name": name, "tags": tags.get(..1)}).to_string();
        let link = |tag: &&str| format!("<{}{path}?last={tag}&n=1>; rel=\"next\"", profile.links_from);
        let link = tags.first().map(link).unwrap_or_default();
        return Answer::ok(page.as_bytes()).header("link", link);
    }
    let Some((name, version)) = path.strip_prefix("/v2/").and_then(|path| path.split_once("/manifests/"))
    else {
        return Answer::status(404);
    };
    if request.method == "PUT" {
        let digest = Digest::of(&request.body);
        kept.manifests.insert(format!("{name} {version}"), request.body.clone());
        kept.manifests.insert(format!("{name} {digest}"), request.body.clone());
        let manifest: Value = serde_json::from_slice(&request.body).unwrap();
        let answer = Answer::status(201).header("docker-content-digest", digest.to_string());
        return match manifest["subject"]["digest"].as_str().filter(|_| profile.lists_referrers) {
            Some(subject) => answer.header("oci-subject", subject),
            None => answer,
        };
    }
    let found = kept.manifests.get(&format!("{name} {version}"));
    found.map_or(refusal(404, "MANIFEST_UNKNOWN", "manifest unknown"), |bytes| Answer::ok(bytes))
}

fn begin(profile: &Profile, kept: &mut Kept, name: &str, query: &str) -> Answer {
    if let (Some(digest), Some(from)) = (value(query, "mount"), value(query, "from"))
        && let Some(blob) = kept.blobs.get(&(from, digest.parse().unwrap())).cloned()
        && profile.mounts
    {
        kept.blobs.insert((name.to_owned(), digest.parse().unwrap()), blob);
        return Answer::status(201);
    }
    kept.begun += 1;
    let id = format!("id-{}", kept.begun);
    let place = profile.place.replace("{name}", name).replace("{id}", &id);
    kept.uploads.insert(id, Upload { name: name.to_owned(), bytes: Vec::new(), pieces: Vec::new() });
    let answer = Answer::status(202).header("location", place);
    profile.begun.iter().fold(answer, |answer, (name, value)| answer.header(name, *value))
}

fn upload(profile: &Profile, kept: &mut Kept, request: &Seen, id: &str, query: &str) -> Answer {
    let Some(upload) = kept.uploads.get_mut(id) else {
        return refusal(404, "BLOB_UPLOAD_UNKNOWN", "blob upload unknown to registry");
    };
    let length = |bytes: usize| format!("0-{}", bytes.saturating_sub(1));
    let place = profile.place.replace("{name}", &upload.name).replace("{id}", id);
    let told = |bytes| Answer::status(204).header("range", length(bytes)).header("location", &*place);
    match request.method.as_str() {
        "GET" => match profile.status {
            Status::Told => told(upload.bytes.len()),
            Status::OneAhead => told(upload.bytes.len() + 1),
            Status::Unknown => Answer { status: 404, ..Answer::ok(b"404 page not found") },
            Status::Page => Answer::status(303).header("location", "/a-page-for-people"),
        },
        "PATCH" => {
            let range = request.header("content-range").map(|range| range.split_once('-').unwrap());
            let have = upload.bytes.len();
            let size = request.body.len();
            match range {
                // What came before is forgotten, or never was.
                None => upload.bytes.clear(),
                Some(_) if size > profile.largest_piece => {
                    return refusal(416, "REQUESTED_RANGE_NOT_SATISFIABLE", "the request body is too large");
                }
                Some((from, _)) if from.parse() != Ok(have) => {
                    return refusal(416, "BLOB_UPLOAD_INVALID", "out of order");
                }
                Some((_, last)) => assert_eq!(last.parse(), Ok(have + size - 1)),
            }
            upload.bytes.extend_from_slice(&request.body);
            upload.pieces.push(size);
            let said = match profile.count {
                Count::Right => upload.bytes.len(),
                Count::First => upload.pieces[0],
            };
            Answer { status: profile.patched, ..told(said) }
        }
        "PUT" => {
            let Some(mut upload) = kept.uploads.remove(id) else { return Answer::status(404) };
            if upload.pieces.is_empty() || !profile.drops_last {
                upload.bytes.extend_from_slice(&request.body);
            }
            let before_last = upload.pieces.len().saturating_sub(1);
            let digest: Digest = value(query, "digest").unwrap().parse().unwrap();
            let too_small = upload.pieces[..before_last].iter().any(|size| *size < profile.smallest_piece);
            if too_small || Digest::of(&upload.bytes) != digest {
                return refusal(400, "DIGEST_INVALID", "provided digest did not match uploaded content");
            }
            kept.blobs.insert((upload.name, digest.clone()), upload.bytes);
            Answer::status(201).header("docker-content-digest", digest.to_string())
        }
        _ => Answer::status(405),
    }
}

const USER: &str = "AWS";

/// One of them, with its token service and its storage on other hosts, and a login that changes.
struct Hosted {
    registry: Server,
    _elsewhere: [Server; 2],
    shelf: Shelf,
    /// How often logins have run out.
    age: Arc<Mutex<usize>>,
    dir: tempfile::TempDir,
}

fn password(age: usize) -> String {
    format!("password-{age}")
}

fn basic(age: usize) -> Option<String> {
    Some(format!("Basic {}", STANDARD.encode(format!("{USER}:{}", password(age)))))
}

/// What a token service answers to whoever has the right password.
fn tokens(answer: &str, request: &Seen, age: usize) -> Answer {
    if request.authorization != basic(age) {
        return refusal(401, "UNAUTHORIZED", "authentication required");
    }
    Answer::ok(answer.replace("{token}", &format!("token-{age}")).as_bytes())
}

/// Storage that is reached by addresses which are secret themselves. With a login as well S3 refuses
/// (<https://github.com/open-policy-agent/opa/pull/6728>).
fn storage(profile: &Profile, shelf: &Shelf, request: &Seen) -> Answer {
    match request.authorization {
        Some(_) => refusal(400, "InvalidArgument", "only one auth mechanism allowed"),
        None => keep_as(profile, shelf, request),
    }
}

impl Hosted {
    /// Starts it; the connection breaks in the middle of the first layer that it is sent.
    async fn start(profile: &'static Profile) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let shelf = Shelf::default();
        let age = Arc::new(Mutex::new(0));
        let certificate = |host: &str| Certificate::new(&[host]);
        let [own, login, store] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"].map(certificate);
        let now = Arc::clone(&age);
        let kept = Arc::clone(&shelf);
        let tokens_at = Server::start_at("127.0.0.2", Some(&login), move |request| match profile.login {
            Login::Token { answer, .. } => tokens(answer, request, *now.lock()),
            Login::Basic => Answer::status(404),
        });
        let tokens_at = tokens_at.await;
        let storage_at =
            Server::start_at("127.0.0.3", Some(&store), move |request| storage(profile, &kept, request))
                .await;
        let realm = tokens_at.address.clone();
        let elsewhere = storage_at.address.clone();
        let now = Arc::clone(&age);
        let kept = Arc::clone(&shelf);
        let broken = Mutex::new(false);
        let breaks = move |request: &Seen| {
            let first = request.method == "PATCH" && !std::mem::replace(&mut *broken.lock(), true);
            first.then_some(6 << 20)
        };
        let registry = Server::start_breaking("127.0.0.1", Some(&own), breaks, move |request| {
            let host = request.header("host").unwrap().to_owned();
            let answer = guarded(profile, &kept, request, *now.lock(), &realm, &elsewhere);
            let place = |text: &str| text.replace("{own}", &host).replace("{storage}", &elsewhere);
            let headers = answer.headers.into_iter().map(|(name, value)| (name, place(&value)));
            Answer { headers: headers.collect(), ..answer }
        })
        .await;
        let certs = dir.path().join("certs.d");
        own.trust(&certs, &registry.address);
        login.trust(&certs, &tokens_at.address);
        store.trust(&certs, &storage_at.address);
        Self { registry, _elsewhere: [tokens_at, storage_at], shelf, age, dir }
    }

    /// A host that is logged in, as its own user.
    async fn host(&self) -> Host {
        self.log_in();
        let settings = RegistrySettings::default().with_certs_dir(self.dir.path().join("certs.d"));
        let docker_config = Some(self.dir.path().join("config.json"));
        Host::with(RegistryOptions { settings, docker_config, ..RegistryOptions::default() }).await
    }

    /// Writes the password that counts now, as if nothing had changed: so a credential helper has a new one.
    fn log_in(&self) {
        let path = self.dir.path().join("config.json");
        let before = fs::metadata(&path).and_then(|metadata| metadata.modified());
        let word = password(*self.age.lock());
        let auths = json!({"auths": {self.registry.address.clone(): {"username": USER, "password": word}}});
        fs::write(&path, auths.to_string()).unwrap();
        if let Ok(before) = before {
            fs::File::options().write(true).open(&path).unwrap().set_modified(before).unwrap();
        }
    }
}

/// Asks for a login before anything else.
fn guarded(
    profile: &Profile,
    shelf: &Shelf,
    request: &Seen,
    age: usize,
    realm: &str,
    storage: &str,
) -> Answer {
    let own = request.header("host").unwrap();
    let (challenge, right) = match profile.login {
        Login::Basic => (format!("Basic realm=\"https://{own}/\",service=\"ecr.amazonaws.com\""), basic(age)),
        Login::Token { answer, elsewhere } => {
            if request.path.starts_with("/token") {
                return tokens(answer, request, age);
            }
            let realm = if elsewhere { realm } else { own };
            let challenge = format!("Bearer realm=\"https://{realm}/token\",service=\"registry\"");
            (challenge, Some(format!("Bearer token-{age}")))
        }
    };
    let asked =
        || refusal(401, "UNAUTHORIZED", "authentication required").header("www-authenticate", &*challenge);
    match &request.authorization {
        None => return asked(),
        given if *given == right => {}
        Some(_) => {
            let (status, code, message) = profile.stale;
            return if status == 401 { asked() } else { refusal(status, code, message) };
        }
    }
    if profile.blobs_elsewhere && request.method == "GET" && request.path.contains("/blobs/sha256:") {
        return Answer::status(307).header("location", format!("https://{storage}{}", request.path));
    }
    keep_as(profile, shelf, request)
}

/// What everybody does with a registry.
async fn live(profile: &'static Profile) {
    let hosted = Hosted::start(profile).await;
    let host = hosted.host().await;
    let first = format!("{}/team/app:1", hosted.registry.address);
    let name = reference(&first);
    // One layer that goes at once, one that is larger than any piece that is allowed somewhere.
    let layers = vec![tar_of(&[("a", b"small")]), tar_of(&[("b", &noise(12 << 20))])];
    host.images.import(&name, layers, json!({"config": {"Cmd": ["/x"]}})).await.unwrap();
    let (pushed, _) = push(&host, &name).await.unwrap();
    // What had arrived when the connection broke is not sent again where the registry says what it has.
    let sent: usize = hosted.registry.seen().iter().map(|seen| seen.body.len()).sum();
    let resumes = matches!(profile.status, Status::Told) && profile.largest_piece > 6 << 20;
    assert_eq!(sent < 14 << 20, resumes, "{}: {sent} bytes", profile.name);
    let other = hosted.host().await;
    assert_eq!(other.pull(&first).await.unwrap().manifest_digest, pushed.digest);
    // A day later: the agent still runs, and its login has run out twice.
    *hosted.age.lock() += 1;
    hosted.log_in();
    assert_eq!(other.images.resolve(&name, None).await.unwrap(), pushed.digest);
    *hosted.age.lock() += 1;
    hosted.log_in();
    for tag in ["2", "3"] {
        let name = reference(&format!("{}/team/app:{tag}", hosted.registry.address));
        other.images.tag(&first, &name).await.unwrap();
        push(&other, &name).await.unwrap();
    }
    let tags = other.images.tags_in_registry(&name, None).await.unwrap();
    let tags: Vec<&str> = tags.iter().filter_map(Reference::tag).collect();
    assert_eq!(tags, ["1", "2", "3"], "{}", profile.name);
    // What another repository there has.
    let second = reference(&format!("{}/team/second:1", hosted.registry.address));
    other.images.tag(&first, &second).await.unwrap();
    push(&other, &second).await.unwrap();
    let kept = hosted.shelf.lock();
    let blobs = kept.blobs.keys().filter(|(name, _)| name == "team/second").count();
    assert_eq!(blobs, 3, "{}: two layers and a configuration", profile.name);
}

macro_rules! lives {
    ($($name:ident: $profile:ident,)*) => {
        $(#[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            tokio::time::timeout(Duration::from_secs(300), live(&profiles::$profile)).await.unwrap();
        })*
    };
}

lives! {
    docker_hub: DOCKER_HUB,
    ghcr: GHCR,
    ecr: ECR,
    ecr_public: ECR_PUBLIC,
    google_artifact_registry: GOOGLE,
    gitlab: GITLAB,
    harbor: HARBOR,
    quay: QUAY,
    a_registry_behind_a_proxy: PROXIED,
}
