//! Joining over real TLS connections, with honest and other controllers.

use std::sync::Arc;

use parking_lot::Mutex;
use proto::Reply;
use proto::v1::identity_server::Identity as IdentityService;
use proto::v1::{self, IssueResponse, RenewRequest, RenewResponse};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use test_ca::{Authority, CLUSTER, listen};
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::*;

/// Answers requests, and remembers the secrets it was told.
struct Controller {
    shown: Arc<Authority>,
    issuing: Arc<Authority>,
    secrets: Arc<Mutex<Vec<String>>>,
}

#[tonic::async_trait]
impl IdentityService for Controller {
    async fn issue(&self, request: Request<IssueRequest>) -> Reply<IssueResponse> {
        let request = request.into_inner();
        self.secrets.lock().push(request.token_secret.clone());
        if request.token_secret != "right" {
            return Err(Status::permission_denied("the token has expired"));
        }
        Ok(Response::new(IssueResponse {
            node_id: "n1".into(),
            cluster_id: CLUSTER.into(),
            chain_der: self.issuing.answer(&request.csr_der, "node", "n1"),
        }))
    }

    async fn renew(&self, _: Request<RenewRequest>) -> Reply<RenewResponse> {
        Err(Status::unimplemented("not here"))
    }
}

/// Serves a controller; answers its address and the secrets it hears.
async fn serve(shown: &Arc<Authority>, issuing: &Arc<Authority>) -> (String, Arc<Mutex<Vec<String>>>) {
    let controller =
        Controller { shown: Arc::clone(shown), issuing: Arc::clone(issuing), secrets: Arc::default() };
    let secrets = Arc::clone(&controller.secrets);
    let (address, incoming) = listen(controller.shown.controller()).await;
    tokio::spawn(
        Server::builder()
            .add_routes(v1::identity_server::service(controller).into())
            .serve_with_incoming(incoming),
    );
    (address, secrets)
}

#[tokio::test]
async fn a_token_buys_a_certificate_for_a_key_made_here() {
    let cluster = Arc::new(Authority::new());
    let (address, _) = serve(&cluster, &cluster).await;
    let identity = join(&address, &cluster.token("right"), "host").await.unwrap();
    assert_eq!((identity.node_id.as_str(), identity.controller.as_str()), ("n1", address.as_str()));
    assert_eq!(identity.above(), [cluster.root()]);
    identity.client_config().unwrap();
    identity.server_config().unwrap();
}

#[tokio::test]
async fn another_cluster_never_hears_the_secret() {
    let ours = Authority::new();
    let theirs = Arc::new(Authority::new());
    let (address, secrets) = serve(&theirs, &theirs).await;
    let error = join(&address, &ours.token("right"), "host").await.unwrap_err();
    assert!(!error.is_transient(), "{error}");
    assert!(error.to_string().contains("not the cluster that issued the token"), "{error}");
    assert!(secrets.lock().is_empty());
}

/// Why whoever joins `cluster` does not talk to a server that shows `chain`.
async fn refusal_of(chain: Vec<CertificateDer<'static>>, key: Vec<u8>, cluster: &Authority) -> JoinError {
    let mut config = rustls::ServerConfig::builder_with_provider(tls::provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::Pkcs8(key.into()))
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let (address, _incoming) = listen(Arc::new(config)).await;
    join(&address, &cluster.token("right"), "host").await.unwrap_err()
}

async fn is_not_trusted(chain: Vec<CertificateDer<'static>>, key: Vec<u8>, cluster: &Authority) {
    let error = refusal_of(chain, key, cluster).await;
    assert!(matches!(error, JoinError::Dial(DialError::Untrusted { .. })), "{error}");
}

#[tokio::test]
async fn a_wrong_clock_is_named_and_passes() {
    let cluster = Authority::new();
    for year in [2020, 2300] {
        let (chain, key) = cluster.issue_for_year("controller", "1", year);
        let error = refusal_of(chain, key, &cluster).await;
        assert!(error.is_transient() && error.to_string().contains("clock"), "{error}");
    }
}

#[tokio::test]
async fn a_server_that_only_shows_the_right_root_is_refused() {
    // The leaf is signed by its own root; the pinned root is merely appended.
    let ours = Authority::new();
    let theirs = Authority::new();
    let (chain, key) = theirs.issue("controller", "1");
    let chain = vec![chain[0].clone(), ours.root()];
    is_not_trusted(chain, key, &ours).await;
}

#[tokio::test]
async fn a_node_of_the_cluster_is_no_controller() {
    let cluster = Authority::new();
    let (chain, key) = cluster.issue("node", "n7");
    is_not_trusted(chain, key, &cluster).await;
}

#[tokio::test]
async fn a_refused_token_is_final_and_an_absent_controller_is_not() {
    let cluster = Arc::new(Authority::new());
    let (address, _) = serve(&cluster, &cluster).await;
    let error = join(&address, &cluster.token("wrong"), "host").await.unwrap_err();
    assert!(matches!(error, JoinError::Refused(_)) && !error.is_transient(), "{error}");
    assert!(error.to_string().contains("expired"), "{error}");
    let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let error = join(&closed, &cluster.token("right"), "host").await.unwrap_err();
    assert!(error.is_transient(), "{error}");
}

#[tokio::test]
async fn a_certificate_from_another_root_is_not_taken() {
    let cluster = Arc::new(Authority::new());
    let other = Arc::new(Authority::new());
    let (address, _) = serve(&cluster, &other).await;
    let error = join(&address, &cluster.token("right"), "host").await.unwrap_err();
    assert!(matches!(error, JoinError::Answer(IdentityError::OtherRoot)), "{error}");
}
