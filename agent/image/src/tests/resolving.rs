//! What a name stands for, and images that are pinned by it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::server::{Answer, Server, properly};
use super::*;
use crate::Credentials;

#[tokio::test(flavor = "multi_thread")]
async fn a_name_is_looked_up_by_headers_alone_where_the_registry_gives_them() {
    let host = Host::new().await;
    let image = Pushed::small();
    let digest = Digest::of(&image.manifest);
    let said = digest.to_string();
    let server = Server::start(move |request| {
        let answer = properly(&image, request);
        // One tag is served by a registry that does not say.
        if request.path.ends_with("/silent") { answer } else { answer.header("docker-content-digest", &said) }
    })
    .await;
    for (tag, methods) in [("1", &["HEAD"][..]), ("silent", &["HEAD", "GET"])] {
        let before = server.seen().len();
        let name = reference(&format!("{}/app:{tag}", server.address));
        assert_eq!(host.images.resolve(&name, None).await.unwrap(), digest);
        let asked: Vec<String> = server.seen().into_iter().skip(before).map(|seen| seen.method).collect();
        assert_eq!(asked, methods, "{tag}");
    }
    let missing = reference(&format!("{}/other:1", server.address));
    let fault = host.images.resolve(&missing, None).await.unwrap_err();
    assert!(matches!(fault, PullError::NotFound { .. }), "{fault}");
    host.assert_untouched().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_is_looked_up_with_the_credentials_that_are_given() {
    let host = Host::new().await;
    let image = Pushed::small();
    let server = Server::start(move |request| match &request.authorization {
        Some(given) if given == "Basic dTpw" => properly(&image, request),
        _ => Answer::status(401).header("www-authenticate", "Basic realm=\"test\""),
    })
    .await;
    let name = reference(&format!("{}/app:1", server.address));
    let login = Credentials::password("u", "p");
    assert!(host.images.resolve(&name, Some(&login)).await.is_ok());
    let fault = host.images.resolve(&name, None).await.unwrap_err();
    assert!(matches!(fault, PullError::Denied { .. }), "{fault}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_tag_brought_serves_whoever_pins_it_also_when_the_tag_has_moved() {
    let host = Host::new().await;
    let older = Pushed::small();
    let newer = Pushed::new(&[tar_of(&[("hello", b"newer")])]);
    let moved = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&moved);
    let server = Server::start(move |request| {
        let image = if seen.load(Ordering::SeqCst) { &newer } else { &older };
        properly(image, request)
    })
    .await;
    let name = format!("{}/app:1", server.address);
    let first = host.pull(&name).await.unwrap();
    let asked = server.seen().len();
    let pinned = |image: &crate::Image| format!("{name}@{}", image.id);
    assert_eq!(host.pull(&pinned(&first)).await.unwrap().layers, first.layers);
    assert_eq!(server.seen().len(), asked, "the registry was asked");

    // The second one gets its pinned name only after the tag has left it.
    moved.store(true, Ordering::SeqCst);
    let second = host.pull(&name).await.unwrap();
    moved.store(false, Ordering::SeqCst);
    assert_eq!(host.pull(&name).await.unwrap().id, first.id);
    let asked = server.seen().len();
    assert_eq!(host.pull(&pinned(&second)).await.unwrap().layers, second.layers);
    assert_eq!(server.seen().len(), asked, "the registry was asked");
    assert_eq!(host.images.collect(Default::default).await.unwrap().layers, 0);

    // The same content in another repository is not known to be there.
    let elsewhere = format!("{}/other:1@{}", server.address, first.id);
    assert!(matches!(host.pull(&elsewhere).await.unwrap_err(), PullError::NotFound { .. }));
}
