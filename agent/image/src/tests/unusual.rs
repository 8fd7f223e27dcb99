//! Answers that are shorter, longer or packed otherwise than usual, and that Docker's client understands.

use super::hosted::{Shelf, keep};
use super::pushing::push;
use super::server::{Answer, Server, properly};
use super::*;

const INDEX: &str = "application/vnd.oci.image.index.v1+json";

#[tokio::test(flavor = "multi_thread")]
async fn compressed_documents_and_wrong_lengths_of_nothing_are_understood() {
    let shelf = Shelf::default();
    let server = Server::start(move |request| {
        let mut answer = keep(&shelf, request);
        if request.method == "HEAD" {
            // Of what is not sent.
            answer.unmeasured = request.path.contains("/blobs/");
            answer.body.truncate(7);
        } else if request.method == "GET" && !request.path.contains("/blobs/") && answer.status == 200 {
            // By a proxy that was not asked to.
            answer.body = gzip(&answer.body);
            answer = answer.header("content-encoding", "gzip");
        }
        answer.headers.retain(|(name, _)| name != "docker-content-digest");
        answer
    })
    .await;
    let host = Host::new().await;
    let name = reference(&format!("{}/app:1", server.address));
    let layers = vec![tar_of(&[("a", b"small")])];
    host.images.import(&name, layers, json!({"config": {"Cmd": ["/x"]}})).await.unwrap();
    let (pushed, _) = push(&host, &name).await.unwrap();
    push(&host, &name).await.unwrap();
    let other = Host::new().await;
    assert_eq!(other.images.resolve(&name, None).await.unwrap(), pushed.digest);
    assert_eq!(other.pull(&name.to_string()).await.unwrap().manifest_digest, pushed.digest);
    assert_eq!(other.images.tags_in_registry(&name, None).await.unwrap(), [name]);
}

/// An index may name another one (<https://github.com/opencontainers/image-spec/blob/v1.1.1/image-index.md>, `manifests`).
#[tokio::test(flavor = "multi_thread")]
async fn an_image_is_found_through_indexes_within_indexes() {
    let image = Pushed::small();
    let index = |entry: Value| json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [entry]});
    let mut entry = descriptor(MANIFEST, &image.manifest);
    entry["platform"] = json!({"os": "linux", "architecture": host_architecture()});
    let inner = index(entry).to_string().into_bytes();
    let outer = index(descriptor(INDEX, &inner)).to_string().into_bytes();
    let id = Digest::of(&outer);
    let served = image.clone();
    let server = Server::start(move |request| {
        let version = request.path.strip_prefix("/v2/app/manifests/").unwrap_or_default();
        let index = |bytes: &[u8]| Answer::ok(bytes).header("content-type", INDEX);
        match version {
            "1" => index(&outer),
            digest if digest == Digest::of(&inner).to_string() => index(&inner),
            _ => properly(&served, request),
        }
    })
    .await;
    let host = Host::new().await;
    let pulled = host.pull(&format!("{}/app:1", server.address)).await.unwrap();
    assert_eq!((pulled.id, pulled.manifest_digest), (id, Digest::of(&image.manifest)));
    assert_eq!(read(&host.snapshots.layer_path(&pulled.layers[0]).join("hello")), "base");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_is_told_with_what_helps() {
    // Docker Hub's: https://docs.docker.com/docker-hub/usage/. The code counts as much as the status.
    let body =
        br#"{"errors":[{"code":"TOOMANYREQUESTS","message":"You have reached your pull rate limit."}]}"#;
    for status in [429, 403] {
        let server = Server::start(move |_| Answer { status, ..Answer::ok(body) }).await;
        let fault = Host::new().await.pull(&format!("{}/app:1", server.address)).await.unwrap_err();
        let said = fault.to_string();
        assert!(matches!(fault, PullError::RateLimited { .. }), "{status}: {said}");
        assert!(said.contains("ctl login") && said.contains("mirror"), "{said}");
    }
}
