//! Pushes, to a registry in the test that keeps what it is sent, and that can misbehave while it does.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::hosted::{Shelf, keep};
use super::server::{Answer, Server};
use super::*;
use crate::{PushOptions, PushProgress, PushStep, Pushed as Sent};

/// A host that has an image under a name at `server`.
async fn having(server: &Server, name: &str, layers: Vec<Vec<u8>>) -> (Host, Reference) {
    let host = Host::new().await;
    let name = reference(&format!("{}/{name}", server.address));
    host.images.import(&name, layers, json!({"config": {"Cmd": ["/x"]}})).await.unwrap();
    (host, name)
}

pub(super) async fn push(host: &Host, name: &Reference) -> Result<(Sent, Vec<PushStep>), PullError> {
    let steps = Mutex::new(Vec::new());
    let hear = |progress| {
        if let PushProgress::Blob { step, .. } = progress {
            steps.lock().push(step);
        }
    };
    let pushed = host.images.push(name, &PushOptions::default(), hear).await?;
    Ok((pushed, steps.into_inner()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pushed_image_is_pulled_by_another_host_and_not_sent_twice() {
    let shelf = Shelf::default();
    let serving = Arc::clone(&shelf);
    let server = Server::start(move |request| keep(&serving, request)).await;
    // One layer that goes in a single request, one that follows its beginning.
    let layers = vec![tar_of(&[("a", b"small")]), tar_of(&[("b", &noise(5 << 20))])];
    let (host, name) = having(&server, "app:1", layers).await;
    let (pushed, steps) = push(&host, &name).await.unwrap();
    assert_eq!(steps.iter().filter(|step| **step == PushStep::Done).count(), 3);
    let patches = server.seen().into_iter().filter(|seen| seen.method == "PATCH");
    let ranges: Vec<bool> = patches.map(|seen| seen.header("content-range").is_some()).collect();
    assert_eq!(ranges, [false], "one piece without a range, as Docker has it");
    let other = Host::new().await;
    let image = other.pull(&name.to_string()).await.unwrap();
    assert_eq!(image.manifest_digest, pushed.digest);
    assert_eq!(read(&other.snapshots.layer_path(&image.layers[0]).join("a")), "small");
    let (_, again) = push(&host, &name).await.unwrap();
    assert_eq!(again.iter().filter(|step| **step == PushStep::Present).count(), 3);
    // What is known to be in another repository is taken over there.
    let second = reference(&format!("{}/second:1", server.address));
    let layers = vec![tar_of(&[("a", b"small")])];
    host.images.import(&second, layers, json!({"config": {"Cmd": ["/y"]}})).await.unwrap();
    let (_, steps) = push(&host, &second).await.unwrap();
    assert!(steps.contains(&PushStep::Mounted("app".to_owned())), "{steps:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_goes_on_where_it_broke_or_begins_anew() {
    for forgetful in [false, true] {
        let shelf = Shelf::default();
        let serving = Arc::clone(&shelf);
        let failures = Mutex::new(BTreeSet::new());
        let server = Server::start(move |request| {
            let answer = keep(&serving, request);
            // After the first piece and at its end the registry breaks, and perhaps forgets.
            let first = failures.lock().insert(request.method.clone());
            if first
                && matches!(request.method.as_str(), "PATCH" | "PUT")
                && !request.path.contains("/manifests/")
            {
                let mut kept = serving.lock();
                if forgetful {
                    // Not what it said that it has: nobody would look for that again.
                    kept.uploads.clear();
                    kept.blobs.retain(|(_, digest), _| !request.path.contains(digest.hex()));
                }
                return Answer::status(502);
            }
            answer
        })
        .await;
        let (host, name) = having(&server, "app:1", vec![tar_of(&[("b", &noise(3 << 20))])]).await;
        push(&host, &name).await.unwrap();
        let starts = server.seen().iter().filter(|seen| seen.method == "POST").count();
        let sent: usize =
            server.seen().iter().filter(|seen| seen.method == "PATCH").map(|seen| seen.body.len()).sum();
        if forgetful {
            assert!(starts >= 3 && sent > 6 << 20, "{starts} {sent}");
        } else {
            assert!(sent < 4 << 20, "no byte is sent twice: {sent}");
        }
        let other = Host::new().await;
        other.pull(&name.to_string()).await.unwrap();
    }
}

const SECRET: &str = "YWxpY2U6aHVudGVyMg==";

/// Pushes an image to a registry that wants a login and answers some requests with `misuse`; says how that ended.
async fn misused(method: &'static str, misuse: Answer) -> Result<(), String> {
    let shelf = Shelf::default();
    let server = Server::start(move |request| {
        if request.authorization.is_none() {
            return Answer::status(401).header("www-authenticate", "Basic realm=\"x\"");
        }
        let (method, part) = method.split_once(' ').unwrap_or((method, ""));
        let meant = request.method == method && request.path.contains(part);
        if meant { misuse.clone() } else { keep(&shelf, request) }
    })
    .await;
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("config.json");
    let auths = json!({"auths": {server.address.clone(): {"auth": SECRET}}});
    fs::write(&config, auths.to_string()).unwrap();
    let options = RegistryOptions { docker_config: Some(config), ..RegistryOptions::default() };
    let host = Host::with(options).await;
    let name = reference(&format!("{}/app:1", server.address));
    let layers = vec![tar_of(&[("b", &noise(2 << 20))])];
    host.images.import(&name, layers, json!({"config": {}})).await.unwrap();
    let outcome = tokio::time::timeout(Duration::from_secs(300), push(&host, &name)).await;
    let outcome = outcome.expect("it ends").map(drop).map_err(|fault| fault.to_string());
    let said = outcome.clone().err().unwrap_or_default();
    assert!(!said.contains("hunter2") && !said.contains(SECRET), "{said}");
    outcome
}

fn place(location: &str) -> Answer {
    Answer::status(202).header("location", location)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_that_misuses_a_push_is_refused() {
    let basic = Answer::status(401).header("www-authenticate", "Basic realm=\"x\"");
    let other = Digest::of(b"other").to_string();
    let taken = Answer::status(201).header("docker-content-digest", other);
    for (method, expected, misuse) in [
        ("POST", "contains a username", place("http://x:y@127.0.0.2/u")),
        ("POST", "not a valid URL", place("http://[")),
        ("POST", "insecure", place("ftp://127.0.0.2/u")),
        ("POST", "no upload location", Answer::status(202)),
        ("POST", "would drop the body", Answer::status(302).header("location", "http://127.0.0.2/u")),
        ("PATCH", "too many redirects", Answer::status(307).header("location", "/v2/app/blobs/uploads/0")),
        ("PATCH", "cannot reach", Answer { raw: Some((Vec::new(), 1)), ..Answer::default() }),
        ("PUT", "413", Answer::status(413)),
        ("PUT", "denies access", basic),
        ("PUT /blobs/", "different digest", taken.clone()),
        ("PUT /manifests/", "different digest", taken),
        ("HEAD", "507", Answer::status(507)),
    ] {
        let said = misused(method, misuse).await.unwrap_err();
        assert!(said.contains(expected), "{method}, {expected}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_registry_takes_in_one_request_only_is_sent_so() {
    let own = || place("/v2/app/blobs/uploads/0");
    for misuse in [
        Answer::status(404),
        Answer::status(405),
        Answer::status(411),
        Answer::status(416),
        // It says that it took the piece, and has nothing of it at the end.
        own().header("range", "0-99999999999999"),
        own().header("range", "0-0"),
    ] {
        misused("PATCH", misuse).await.unwrap();
    }
}

/// The specification lets a registry redirect any request, and have an upload anywhere. That Docker and containerd follow is in
/// <https://github.com/containerd/containerd/blob/main/core/remotes/docker/pusher.go>; that a place without a host is on the
/// one that names it, in <https://github.com/containerd/containerd/issues/11949>.
#[tokio::test(flavor = "multi_thread")]
async fn an_upload_may_be_elsewhere_and_no_login_goes_there() {
    let shelf = Shelf::default();
    let elsewhere = Server::start_at("127.0.0.2", None, move |request| keep(&shelf, request)).await;
    let there = format!("http://{}/v2/app/blobs/uploads/", elsewhere.address);
    misused("POST", Answer::status(307).header("location", there)).await.unwrap();
    let heard = elsewhere.seen();
    for method in ["POST", "PATCH", "PUT"] {
        assert!(heard.iter().any(|seen| seen.method == method), "{method}");
    }
    let heard = elsewhere.received().to_lowercase();
    assert!(!heard.contains("authorization"), "{heard}");
}

/// Some refuse a mount with 403 where the other repository may not be read:
/// <https://github.com/containerd/containerd/issues/14086>.
#[tokio::test(flavor = "multi_thread")]
async fn a_mount_that_is_refused_is_a_plain_upload() {
    let shelf = Shelf::default();
    let server = Server::start(move |request| match request.path.contains("?mount=") {
        true => Answer::status(403),
        false => keep(&shelf, request),
    })
    .await;
    let (host, name) = having(&server, "first:1", vec![tar_of(&[("a", b"small")])]).await;
    push(&host, &name).await.unwrap();
    let second = reference(&format!("{}/second:1", server.address));
    host.images.tag(&name.to_string(), &second).await.unwrap();
    let (_, steps) = push(&host, &second).await.unwrap();
    assert_eq!(steps.iter().filter(|step| **step == PushStep::Done).count(), 2);
    assert_eq!(server.count("?mount="), 2);
}

/// A registry without lists of what is about a manifest has them from those who push (OCI distribution 1.1, "Pushing
/// Manifests with Subject").
#[tokio::test(flavor = "multi_thread")]
async fn what_is_about_another_manifest_is_listed_under_its_tag() {
    let shelf = Shelf::default();
    let serving = Arc::clone(&shelf);
    let server = Server::start(move |request| keep(&serving, request)).await;
    let subject = Digest::of(b"subject");
    let mut image = Pushed::small();
    let mut manifest: Value = serde_json::from_slice(&image.manifest).unwrap();
    manifest["subject"] = descriptor(MANIFEST, b"subject");
    manifest["annotations"] = json!({"by": "us"});
    image.manifest = manifest.to_string().into_bytes();
    let source = Server::of(image.clone()).await;
    let host = Host::new().await;
    let pulled = format!("{}/app:1", source.address);
    host.pull(&pulled).await.unwrap();
    let name = reference(&format!("{}/app:1", server.address));
    host.images.tag(&pulled, &name).await.unwrap();
    push(&host, &name).await.unwrap();
    push(&host, &name).await.unwrap();
    let kept = shelf.lock();
    let list = &kept.manifests[&format!("app sha256-{}", subject.hex())];
    let list: Value = serde_json::from_slice(list).unwrap();
    let mut entry = descriptor(MANIFEST, &image.manifest);
    entry["artifactType"] = "application/json".into();
    entry["annotations"] = json!({"by": "us"});
    assert_eq!(list["manifests"], json!([entry]), "once");
}

#[tokio::test(flavor = "multi_thread")]
async fn of_an_index_what_is_here_is_pushed_and_that_is_said() {
    let image = Pushed::small();
    let entry = |architecture: &str, bytes: &[u8]| {
        let mut entry = descriptor(MANIFEST, bytes);
        entry["platform"] = json!({"os": "linux", "architecture": architecture});
        entry
    };
    let index = json!({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": [entry("riscv64", b"x"), entry(host_architecture(), &image.manifest)]});
    let index = index.to_string().into_bytes();
    let shelf = Shelf::default();
    let digest = Digest::of(&index);
    {
        let mut kept = shelf.lock();
        kept.manifests.insert("app 1".into(), index.clone());
        kept.manifests.insert(format!("app {}", Digest::of(&image.manifest)), image.manifest.clone());
        for (digest, blob) in &image.blobs {
            kept.blobs.insert(("app".into(), digest.clone()), blob.clone());
        }
    }
    let serving = Arc::clone(&shelf);
    let server = Server::start(move |request| keep(&serving, request)).await;
    let host = Host::new().await;
    let name = format!("{}/app:1", server.address);
    host.pull(&name).await.unwrap();
    let (pushed, _) = push(&host, &reference(&name)).await.unwrap();
    assert_eq!((pushed.digest, pushed.instead_of), (Digest::of(&image.manifest), Some(digest)));
    let only = PushOptions { platform: Some("linux/riscv64".parse().unwrap()), ..PushOptions::default() };
    let said = host.images.push(&reference(&name), &only, |_| {}).await.unwrap_err().to_string();
    assert!(said.contains("linux/riscv64 is not on this host; pull it first"), "{said}");
    let said = host.images.push(&reference("none:1"), &PushOptions::default(), |_| {}).await.unwrap_err();
    assert!(said.to_string().starts_with("image none:1 is not on this host"), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_is_tried_and_told() {
    let server = Server::start(|request| match request.authorization.as_deref() {
        Some("Basic dXNlcjpyaWdodA==") => Answer::ok(b"{}"),
        _ => Answer::status(401).header("www-authenticate", "Basic realm=\"x\""),
    })
    .await;
    let host = Host::new().await;
    let check = async |password: &str| {
        let credentials = crate::Credentials::password("user", password);
        host.images.check_login(&server.address, &credentials).await
    };
    check("right").await.unwrap();
    let said = check("wrong").await.unwrap_err().to_string();
    assert!(said.contains("rejected the login") && !said.contains("wrong"), "{said}");
}
