//! Nodes that ask each other over real TLS, and who is not let in.

use std::time::Duration;

use agent_engine::content::{Digest, LocalContent};
use agent_engine::image::{Images, LayerRequest, PeerFault, RegistryOptions};
use agent_engine::records::Records;
use agent_engine::snapshot::Snapshots;
use agent_identity::server;
use proto::v1;
use test_ca::Authority;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

use super::*;

fn node(id: &str, address: &str) -> PeerNode {
    PeerNode { node_id: id.to_owned(), address: address.to_owned(), has_image: false }
}

fn service(id: &str, nodes: &[&str]) -> ServicePeers {
    ServicePeers {
        service_id: id.to_owned(),
        nodes: nodes.iter().map(|id| node(id, "127.0.0.1:1")).collect(),
    }
}

fn joined(authority: &Authority, role: &str, id: &str) -> watch::Receiver<Arc<Identity>> {
    // What is held stays readable without its sender.
    watch::channel(Arc::new(authority.identity(Identity::new, role, id, ""))).1
}

#[test]
fn the_others_of_a_service_are_those_named_last() {
    let neighbours = Neighbours::default();
    let authority = Authority::new();
    neighbours.tell(vec![service("web", &["n1", "n2"]), service("db", &["n2", "n3"])]);
    assert!(neighbours.among(&neighbours.of("web"), "").others.is_empty(), "it is in no cluster");
    neighbours.join(joined(&authority, "node", "n1"));
    let ids = |service| -> Vec<String> {
        neighbours.among(&neighbours.of(service), "").others.iter().map(|peer| peer.id().to_owned()).collect()
    };
    assert_eq!(
        (ids("web"), neighbours.among(&neighbours.of("web"), "").own.as_deref()),
        (vec!["n2".to_owned()], Some("n1"))
    );
    assert_eq!(
        (ids("db"), neighbours.among(&neighbours.of("db"), "").own),
        (vec!["n2".to_owned(), "n3".to_owned()], None)
    );
    neighbours.tell(vec![service("web", &["n3", "n1"])]);
    assert_eq!(ids("web"), ["n3"]);
    neighbours.tell((0..SERVICES).map(|number| service(&number.to_string(), &["n1"])).collect());
    assert!(ids("web").is_empty());
    assert_eq!(neighbours.services().len(), SERVICES);
}

/// Serves the layers of an empty store as node "n1"; answers the address.
async fn serve(directory: &std::path::Path, authority: &Authority, stop: &CancellationToken) -> String {
    let content = LocalContent::open(directory.join("content")).unwrap();
    let snapshots = Snapshots::open(directory.join("snapshots")).unwrap();
    let records = Records::open(directory.join("records")).await.unwrap();
    let images = Images::open(content, snapshots, &records, RegistryOptions::default());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let services = Routes::from(v1::peer_server::service(share::Share::new(
        images,
        Channels::new(joined(authority, "node", "n1")),
        1,
        1 << 20,
    )));
    tokio::spawn(server::serve_tls(listener, services, joined(authority, "node", "n1"), stop.clone()));
    address
}

#[tokio::test]
async fn only_nodes_are_answered_and_only_the_node_that_is_meant_is_asked() {
    let authority = Authority::new();
    let directory = tempfile::tempdir().unwrap();
    let stop = CancellationToken::new();
    let address = serve(directory.path(), &authority, &stop).await;
    let ask = async |role: &str, meant: &str, address: &str| {
        let remote = Remote::new(node(meant, address), String::new(), joined(&authority, role, "n2"));
        let digest = Digest::of(b"layer");
        let request = LayerRequest { digest, offset: 0, place: 0, timeout: Duration::ZERO };
        remote.layer(request).await.err()
    };
    assert_eq!(ask("node", "n1", &address).await, Some(PeerFault::Absent));
    let refused = |fault: Option<PeerFault>, word: &str| match fault {
        Some(PeerFault::Failed(reason)) => assert!(reason.contains(word), "{reason}"),
        other => panic!("{other:?}"),
    };
    refused(ask("controller", "n1", &address).await, "only nodes");
    refused(ask("node", "n3", &address).await, "a different node answers");
    refused(ask("node", "n1", "127.0.0.1:1").await, "cannot reach it");
    stop.cancel();
}
