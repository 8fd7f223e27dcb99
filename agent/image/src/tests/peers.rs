//! Layers from other hosts: whole hosts that ask each other, and others that lie, break off or never end.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, stream};

use super::server::{Answer, Server, properly};
use super::*;
use crate::{LayerRequest, LayerStream, Peer, PeerFault, Peers};

/// Another host of the test, asked without a network between.
#[derive(Debug, Clone)]
struct Neighbour {
    id: String,
    images: Images,
    has_image: bool,
}

impl Peer for Neighbour {
    fn id(&self) -> &str {
        &self.id
    }

    fn has_image(&self) -> bool {
        self.has_image
    }

    fn layer(&self, request: LayerRequest) -> BoxFuture<'_, Result<LayerStream, PeerFault>> {
        let LayerRequest { digest, offset, place, timeout } = request;
        let opened = async move {
            let layer = self.images.open_layer(&digest, offset, place, timeout).await?;
            let pieces = stream::unfold(layer, |mut layer| async {
                layer.next().await.transpose().map(|piece| (piece, layer))
            });
            Ok(pieces.boxed())
        };
        opened.boxed()
    }
}

/// All of them but `own`, as it knows them.
fn around(own: usize, hosts: &[Neighbour]) -> PullOptions {
    let others = hosts.iter().enumerate().filter(|(number, _)| *number != own);
    let others = others.map(|(_, host)| Arc::new(host.clone()) as Arc<dyn Peer>).collect();
    let peers = Peers { own: Some(hosts[own].id.clone()), others };
    PullOptions { peers, ..PullOptions::default() }
}

async fn hosts(count: usize) -> (Vec<Host>, Vec<Neighbour>) {
    let mut hosts = Vec::new();
    for _ in 0..count {
        hosts.push(Host::new().await);
    }
    let known = hosts.iter().enumerate().map(|(number, host)| Neighbour {
        id: format!("n{number}"),
        images: host.images.clone(),
        has_image: false,
    });
    let known = known.collect();
    (hosts, known)
}

fn five_layers() -> Pushed {
    let layers = (0..5).map(|layer| tar_of(&[(&format!("file{layer}"), &noise(400_000 + layer))]));
    Pushed::new(&layers.collect::<Vec<_>>())
}

fn assert_once(server: &Server, image: &Pushed) {
    let counts: Vec<_> = image.layers.iter().map(|layer| server.count(&layer.to_string())).collect();
    assert_eq!(counts, vec![1; image.layers.len()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_that_start_an_image_at_once_fetch_each_layer_once() {
    let image = five_layers();
    let served = image.clone();
    let slowly = move |request: &super::server::Seen| Answer {
        delay: Duration::from_millis(if request.path.contains("/blobs/") { 300 } else { 0 }),
        ..properly(&served, request)
    };
    let server = Server::start(slowly).await;
    let name = reference(&format!("{}/app:1", server.address));
    let (hosts, known) = hosts(6).await;
    let options: Vec<_> = (0..hosts.len()).map(|own| around(own, &known)).collect();
    let pulls = hosts.iter().zip(&options).map(|(host, options)| host.images.pull(&name, options, |_| {}));
    for pulled in futures::future::join_all(pulls).await {
        assert_eq!(pulled.unwrap().layers.len(), 5);
    }
    assert_once(&server, &image);
    // One that comes later knows who has it, and needs the registry for the documents only.
    let late = Host::new().await;
    let known = known.into_iter().map(|host| Neighbour { has_image: true, ..host });
    let late_one = Neighbour { id: "n9".into(), images: late.images.clone(), has_image: false };
    let known: Vec<_> = known.chain([late_one]).collect();
    late.images.pull(&name, &around(6, &known), |_| {}).await.unwrap();
    assert_once(&server, &image);
}

/// What a host that means harm, or fails, sends of a layer.
type Sends = fn(&[u8], u64) -> LayerStream;

#[derive(Debug)]
struct Bad {
    image: Arc<BTreeMap<Digest, Vec<u8>>>,
    sends: Sends,
    asked: AtomicUsize,
}

impl Peer for Bad {
    fn id(&self) -> &'static str {
        "bad"
    }

    fn has_image(&self) -> bool {
        true
    }

    fn layer(&self, request: LayerRequest) -> BoxFuture<'_, Result<LayerStream, PeerFault>> {
        self.asked.fetch_add(1, Ordering::SeqCst);
        let sent = (self.sends)(&self.image[&request.digest], request.offset);
        std::future::ready(Ok(sent)).boxed()
    }
}

fn pieces(bytes: Vec<u8>) -> LayerStream {
    stream::iter(vec![Ok(Bytes::from(bytes))]).boxed()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_lies_breaks_off_or_never_ends_costs_nothing_but_time() {
    let cases: [(&str, Sends, usize, bool); 5] = [
        ("lies", |layer, _| pieces(layer.iter().map(|byte| byte ^ 1).collect()), 2, false),
        ("lies at the end", |layer, _| pieces([&layer[..layer.len() - 1], b"\xff"].concat()), 2, false),
        ("never ends", |_, _| stream::repeat_with(|| Ok(Bytes::from(vec![0; 9999]))).boxed(), 2, false),
        ("ends at once", |_, _| stream::empty().boxed(), 2, false),
        ("breaks off", |layer, _| pieces(layer[..layer.len() / 2].to_vec()), 2, true),
    ];
    for (name, sends, asked, resumes) in cases {
        let image = Pushed::small();
        let server = Server::of(image.clone()).await;
        let bad = Arc::new(Bad { image: Arc::new(image.blobs.clone()), sends, asked: AtomicUsize::new(0) });
        let host = Host::new().await;
        let peers = Peers { own: None, others: vec![Arc::clone(&bad) as Arc<dyn Peer>] };
        let options = PullOptions { peers, ..PullOptions::default() };
        let pulled =
            host.images.pull(&reference(&format!("{}/app:1", server.address)), &options, |_| {}).await;
        assert_eq!(pulled.unwrap().layers.len(), 2, "{name}");
        assert_eq!(bad.asked.load(Ordering::SeqCst), asked, "{name}: once for each layer");
        assert_once(&server, &image);
        let ranges = server.seen().iter().filter(|seen| seen.range.is_some()).count();
        assert_eq!(ranges, if resumes { 2 } else { 0 }, "{name}: what came is not fetched again");
        assert!(host.names("content/ingest").is_empty() && host.names("snapshots/incoming").is_empty());
    }
}

async fn may_read(images: &Images, digest: &Digest) -> bool {
    images.open_layer(digest, 0, 0, Duration::ZERO).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn others_may_read_layers_of_registries_and_nothing_else() {
    let host = Host::new().await;
    let image = Pushed::small();
    let server = Server::of(image.clone()).await;
    let pulled = host.pull(&format!("{}/app:1", server.address)).await.unwrap();
    let own = tar_of(&[("secret", b"made here")]);
    host.images.import(&reference("own"), vec![own.clone()], json!({})).await.unwrap();
    for layer in &image.layers {
        assert!(may_read(&host.images, layer).await);
    }
    for refused in [&pulled.manifest_digest, &pulled.config_digest, &Digest::of(&own), &Digest::of(b"absent")]
    {
        assert!(!may_read(&host.images, refused).await, "{refused}");
    }
}
