//! What the router counts.

use agent_router::Route;
use testkit::wait::eventually;

use crate::backends::{echo, listening};
use crate::harness::{Router, backend, head, route};

#[tokio::test]
async fn requests_are_counted_by_route_service_and_status() {
    let (silent, silent_address) = listening().await;
    let with = |path: &str, backends| Route { path: path.into(), backends, ..route(&[]) };
    let router = Router::start(vec![
        with("/", vec![backend("old", 9, &[]), backend("new", 1, &[echo("a").await])]),
        with("/down/", vec![backend("canary", 1, &[]), backend("api", 9, &[])]),
        with("/silent", vec![backend("api", 1, &[silent_address])]),
        Route { maintenance: true, ..with("/closed", Vec::new()) },
    ])
    .await;
    for url in ["shop.test/a", "shop.test/b", "shop.test/down?key=1", "shop.test/closed", "other.test"] {
        router.curl(&[url]).await;
    }
    let leaving = router.send("GET /silent HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    let (mut waiting, _) = silent.accept().await.unwrap();
    head(&mut waiting).await;
    drop(leaving);
    let traffic = async || router.client.traffic().await.unwrap();
    eventually("the abandoned request is counted", async || {
        traffic().await.last().unwrap().latency_micros > 0
    })
    .await;

    let traffic = traffic().await;
    let counted: Vec<_> = traffic.iter().map(|one| (&*one.route, &*one.service, one.statuses)).collect();
    let expected = [
        ("shop.test", "new", [0, 2, 0, 0, 0]),
        ("shop.test", "old", [0; 5]),
        ("shop.test/closed", "", [0, 0, 0, 0, 1]),
        ("shop.test/down", "api", [0, 0, 0, 0, 1]),
        ("shop.test/down", "canary", [0; 5]),
        ("shop.test/silent", "api", [0, 0, 0, 1, 0]),
    ];
    assert_eq!(counted, expected);
    assert!(traffic.iter().all(|one| one.latency_buckets.iter().sum::<u64>() == one.count()));

    let kept = router.client.recent("api".into(), "shop.test/down".into()).await.unwrap();
    let kept: Vec<_> = kept.iter().map(|one| (one.status, &*one.path, &*one.reason)).collect();
    assert_eq!(kept, [(503, "/down", "The service has no healthy task.")]);
}
