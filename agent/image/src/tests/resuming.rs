//! Pulls that go on where an earlier one ended.

use parking_lot::Mutex;

use super::server::{Answer, Server, properly};
use super::*;
use crate::{ImageFilter, InUse};

/// An image of a small layer and a large one, whose last byte does not come the first time.
async fn hanging() -> (Server, Pushed) {
    let image = Pushed::new(&[tar_of(&[("hello", b"base")]), tar_of(&[("big", &noise(2_000_000))])]);
    let served = image.clone();
    let hangs = Mutex::new(true);
    let server = Server::start(move |request| {
        let is_big = request.path.ends_with(&served.layers[1].to_string());
        let hangs = is_big && std::mem::take(&mut *hangs.lock());
        Answer { delay: Duration::from_secs(if hangs { 3600 } else { 0 }), ..properly(&served, request) }
    })
    .await;
    (server, image)
}

/// Pulls, gives up in the middle of the large layer, and answers the bytes of it that are here.
async fn interrupt(host: &Host, name: &str, image: &Pushed) -> u64 {
    let whole = image.blobs[&image.layers[1]].len() as u64;
    let rest = host.dir.path().join("content/partial").join(image.layers[1].to_string());
    let length = || fs::metadata(&rest).map_or(0, |rest| rest.len());
    let small = || host.names("snapshots/layers").len() == 1;
    tokio::select! {
        outcome = host.pull(name) => panic!("it should still be waiting: {outcome:?}"),
        () = async { while length() < whole - 1 || !small() { tokio::time::sleep(Duration::from_millis(5)).await } } => {}
    }
    while !host.names("snapshots/incoming").is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    length()
}

/// The ranges in which a layer was asked for.
fn ranges(server: &Server, layer: &Digest) -> Vec<Option<String>> {
    let asked = server.seen().into_iter().filter(|seen| seen.path.ends_with(&layer.to_string()));
    asked.map(|seen| seen.range).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_a_pull_goes_on_where_the_last_one_ended() {
    let mut host = Host::new().await;
    let (server, image) = hanging().await;
    let name = format!("{}/app:1", server.address);
    let here = interrupt(&host, &name, &image).await;
    assert!(host.images.list().await.unwrap().is_empty());
    assert!(!host.names("content/blobs/sha256").contains(&image.layers[1].hex().to_owned()));
    host.records.close().await;
    host.records = Records::open(host.dir.path().join("records")).await.unwrap();
    let content = LocalContent::open(host.dir.path().join("content")).unwrap();
    host.images = Images::open(content, host.snapshots.clone(), &host.records, RegistryOptions::default());
    // As every start does.
    host.images.collect(InUse::default).await.unwrap();
    let pulled = host.pull(&name).await.unwrap();
    assert_eq!(fs::read(host.snapshots.layer_path(&pulled.layers[1]).join("big")).unwrap(), noise(2_000_000));
    assert_eq!(ranges(&server, &image.layers[0]), [None], "what was whole is not asked for again");
    assert_eq!(ranges(&server, &image.layers[1]), [None, Some(format!("bytes={here}-"))]);
    assert_eq!(host.images.collect(InUse::default).await.unwrap().bytes(), 0);
    assert!(host.names("content/partial").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_that_are_not_what_they_were_cost_a_download_and_nothing_else() {
    let host = Host::new().await;
    let (server, image) = hanging().await;
    let name = format!("{}/app:1", server.address);
    let here = interrupt(&host, &name, &image).await;
    let rest = host.dir.path().join("content/partial").join(image.layers[1].to_string());
    let mut bytes = fs::read(&rest).unwrap();
    bytes[1_000_000] ^= 1;
    fs::write(&rest, bytes).unwrap();
    host.pull(&name).await.unwrap();
    assert_eq!(ranges(&server, &image.layers[1]), [None, Some(format!("bytes={here}-")), None]);
}

#[tokio::test(flavor = "multi_thread")]
async fn who_wants_room_gets_that_of_interrupted_pulls_too() {
    let host = Host::new().await;
    let (server, image) = hanging().await;
    let here = interrupt(&host, &format!("{}/app:1", server.address), &image).await;
    let kept = host.images.collect(InUse::default).await.unwrap();
    assert_eq!(kept.bytes(), 0, "{kept:?}");
    let all = ImageFilter::default();
    let nobody = |_: &_, _: &[Reference]| Vec::new();
    let (_, reclaimed) = host.images.prune(false, &all, &nobody, &InUse::default).await.unwrap();
    assert!(reclaimed.blob_bytes > here && reclaimed.layers == 1, "{reclaimed:?}");
    for left in ["content/partial", "content/blobs/sha256", "snapshots/layers"] {
        assert!(host.names(left).is_empty(), "{left}");
    }
}
