//! One controller in this process, and clients with any certificate one likes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use controller::server::Services;
use controller_base::ids::SharedIds;
use controller_ca::tls::Limits;
use controller_ca::{Ca, PeerName, Role, VerifiedRequest};
use controller_consensus::own::Own;
use controller_consensus::store::Store;
use controller_consensus::{MemoryLog, RaftSettings, RaftThread, SnapshotPolicy};
use controller_core::{Command, NetworkPools, NodeId, Timestamp};
use controller_overlay::ingress;
use controller_services::leader;
use proto::v1;
use proto::v1::control_client::ControlClient;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Code, Status};

/// The deadline for what must happen; it only bounds a hang.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Rig {
    pub(crate) address: SocketAddr,
    pub(crate) ca: Ca,
    pub(crate) store: Store,
    raft: RaftThread,
    leader: JoinHandle<()>,
    server: JoinHandle<()>,
    stop: oneshot::Sender<()>,
    pub(crate) dir: TempDir,
}

/// A certificate and its key.
pub(crate) struct Card {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Rig {
    pub(crate) async fn start() -> Self {
        Self::with_limits(Limits::default()).await
    }

    pub(crate) async fn with_limits(limits: Limits) -> Self {
        let dir = TempDir::new().unwrap();
        let ca = Ca::open_or_create(&dir.path().join("ca")).unwrap();
        let log = Arc::new(MemoryLog::new());
        let settings = RaftSettings::single(1);
        let (store, raft) = controller_consensus::start(&settings, SnapshotPolicy::default(), log).unwrap();
        let (handle, run) = leader::run(store.clone(), 1);
        let leader = tokio::spawn(run);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let pools = NetworkPools::new(&[], &ca.cluster_id().parse().unwrap());
        let services = Services {
            store: store.clone(),
            leader: handle,
            ca: ca.clone(),
            ids: SharedIds::new(2),
            admin_dir: Some(dir.path().join("admin")),
            limits,
            pools: pools.clone(),
            own: Own::alone(),
            acme_dns_hook: None,
            history_dir: dir.path().join("history"),
            metrics: None,
            dashboard: None,
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let server = tokio::spawn(async move {
            let shutdown = async { drop(stopped.await) };
            Box::pin(controller::server::serve(listener, services, shutdown)).await.unwrap();
        });
        let mut status = store.status_changes();
        let lead = status.wait_for(|status| status.leading);
        drop(tokio::time::timeout(TIMEOUT, lead).await.unwrap().unwrap());
        ingress::ensure_ingress(&store, &SharedIds::new(3), &pools).await.unwrap();
        // The server writes the bundle before it answers, and the certificate last.
        let bundle = async {
            while !dir.path().join("admin/cert.pem").exists() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, bundle).await.unwrap();
        Self { address, ca, store, raft, leader, server, stop, dir }
    }

    /// Stops everything; the server must not hang on open calls.
    pub(crate) async fn stop(self) {
        drop(self.stop);
        tokio::time::timeout(TIMEOUT, self.server).await.unwrap().unwrap();
        self.raft.stop(&self.store).await.unwrap();
        self.leader.abort();
    }

    /// A card of this cluster.
    pub(crate) fn card(&self, role: Role, id: &str) -> Card {
        card(&self.ca, &PeerName::new(self.ca.cluster_id(), role, id), SystemTime::now())
    }

    /// A connection that shows this card.
    pub(crate) fn channel(&self, card: Option<&Card>) -> Channel {
        let root = Certificate::from_pem(self.ca.root_pem());
        let mut tls = ClientTlsConfig::new().ca_certificate(root).domain_name("controller.roadstead");
        if let Some(card) = card {
            tls = tls.identity(Identity::from_pem(&card.certificate, &card.key));
        }
        let endpoint = Endpoint::from_shared(format!("https://{}", self.address)).unwrap();
        endpoint.tls_config(tls).unwrap().timeout(TIMEOUT).connect_lazy()
    }

    /// The administrator, with the bundle that the server wrote.
    pub(crate) fn admin(&self) -> ControlClient {
        ControlClient::new(self.admin_channel())
    }

    /// The administrator's connection, for any service.
    pub(crate) fn admin_channel(&self) -> Channel {
        let read = |name: &str| std::fs::read_to_string(self.dir.path().join("admin").join(name)).unwrap();
        let card = Card { certificate: read("cert.pem"), key: read("key.pem") };
        self.channel(Some(&card))
    }

    /// A node the cluster has let in, and its card.
    pub(crate) async fn node(&self, name: &str) -> (NodeId, Card) {
        let ids = SharedIds::random().unwrap();
        let id = ids.node();
        let token_hash = controller_ca::hash_secret(name);
        let at = Timestamp(1);
        let expires = Timestamp(2);
        let role = controller_core::Role::Agent;
        let hash = token_hash.clone();
        self.store.propose_checked(Command::CreateToken { hash, role, expires, at }).await.unwrap();
        let admit = Command::AdmitNode { id, name: name.to_owned(), token_hash, at };
        self.store.propose_checked(admit).await.unwrap();
        (id, self.card(Role::Node, id.as_str()))
    }
}

pub(crate) fn card(ca: &Ca, name: &PeerName, now: SystemTime) -> Card {
    let (csr, key) = csr();
    let issued = ca.issue(name, VerifiedRequest::from_der(&csr).unwrap(), now).unwrap();
    Card { certificate: issued.leaf_pem, key }
}

/// A signing request, and its key as PEM.
pub(crate) fn csr() -> (Vec<u8>, String) {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let params = rcgen::CertificateParams::default();
    (params.serialize_request(&key).unwrap().der().to_vec(), key.serialize_pem())
}

pub(crate) fn spec(name: &str, replicas: u32) -> v1::ServiceSpec {
    let container = v1::ContainerSpec { image: "roadstead/hello".to_owned(), ..Default::default() };
    v1::ServiceSpec { name: name.to_owned(), replicas, container: Some(container), ..Default::default() }
}

pub(crate) async fn create(admin: &mut ControlClient, spec: v1::ServiceSpec) -> v1::Service {
    let request = v1::CreateServiceRequest { spec: Some(spec), ..Default::default() };
    admin.create_service(request).await.unwrap().into_inner().service.unwrap()
}

/// Reads a service and sends it back with a change. The leader raises its version too, as when a rollout completes, so a
/// conflict means reading it again.
pub(crate) async fn update(
    admin: &mut ControlClient,
    name: &str,
    mut change: impl FnMut(&mut v1::UpdateServiceRequest),
) -> Result<v1::UpdateServiceResponse, Status> {
    let mut tried_version = None;
    loop {
        let get = v1::GetServiceRequest { service: name.to_owned() };
        let service = admin.get_service(get).await?.into_inner().service.unwrap();
        assert_ne!(
            tried_version.replace(service.version),
            Some(service.version),
            "a conflict without a change"
        );
        let mut request = v1::UpdateServiceRequest {
            service: service.id,
            version: service.version,
            spec: service.spec,
            ..Default::default()
        };
        change(&mut request);
        match admin.update_service(request).await {
            Err(status) if status.code() == Code::Aborted => {}
            outcome => return outcome.map(tonic::Response::into_inner),
        }
    }
}
