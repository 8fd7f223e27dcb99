//! A simulated agent: it joins with a token, holds a session over a TLS connection of its own, sends heartbeats and usage, and
//! reports each task in its desired state, at the pace of a fast host. It runs no containers.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use controller_ca::JoinToken;
use parking_lot::Mutex;
use proto::v1::identity_client::IdentityClient;
use proto::v1::session_request::Message as Up;
use proto::v1::{self, TaskState};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, interval, sleep, sleep_until, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};

/// How long a real agent waits for its welcome.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);
/// How many tasks start or stop in that time.
const TASKS_PER_REPORT: usize = 10;

/// A `SessionResponse` without the networks, which would take the cores from the controllers just to be decoded.
#[derive(prost::Message)]
struct Response {
    #[prost(message, optional, tag = "1")]
    welcome: Option<v1::Welcome>,
    #[prost(message, optional, tag = "2")]
    assignments: Option<Assignments>,
}

#[derive(prost::Message)]
struct Assignments {
    #[prost(bool, tag = "1")]
    complete: bool,
    #[prost(message, repeated, tag = "4")]
    update: Vec<v1::TaskAssignment>,
}

/// How to reach the controllers.
pub(super) struct Cluster {
    addresses: Vec<String>,
    tls: ClientTlsConfig,
    admin: Identity,
    token: JoinToken,
}

impl Cluster {
    pub(super) fn new(dir: &Path, addresses: Vec<String>, token: &str) -> Self {
        let read = |name| std::fs::read(dir.join("admin").join(name)).expect("the founder wrote it");
        let root = Certificate::from_pem(read("root.pem"));
        Self {
            addresses,
            tls: ClientTlsConfig::new().ca_certificate(root).domain_name("controller.roadstead"),
            admin: Identity::from_pem(read("cert.pem"), read("key.pem")),
            token: JoinToken::parse(token.trim()).expect("ctl printed a token"),
        }
    }

    pub(super) fn admin(&self) -> Channel {
        self.channel(0, Some(&self.admin))
    }

    /// Connections are spread over all controllers, which pass them on to the leader.
    fn channel(&self, number: usize, identity: Option<&Identity>) -> Channel {
        let tls = identity.into_iter().cloned().fold(self.tls.clone(), ClientTlsConfig::identity);
        let endpoint =
            Endpoint::from_shared(format!("https://{}", self.addresses[number % self.addresses.len()]));
        endpoint
            .and_then(|endpoint| endpoint.tls_config(tls))
            .expect("address and keys are valid")
            .connect_lazy()
    }
}

/// It falls silent when it is dropped.
pub(super) struct Agent {
    host: Arc<Mutex<Host>>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct Host {
    running: BTreeSet<String>,
    sessions: usize,
}

impl Agent {
    pub(super) async fn join(cluster: Arc<Cluster>, number: usize) -> Self {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("there is randomness");
        let csr = rcgen::CertificateParams::default().serialize_request(&key).expect("the key signs");
        let token_secret = cluster.token.secret().to_owned();
        let request = v1::IssueRequest {
            token_secret,
            csr_der: csr.der().to_vec(),
            node_name: format!("n{number}"),
            replaces: false,
        };
        let issued =
            IdentityClient::new(cluster.channel(0, None)).issue(request).await.expect("the token is valid");
        let leaf = BASE64_STANDARD.encode(&issued.get_ref().chain_der[0]);
        let leaf = format!("-----BEGIN CERTIFICATE-----\n{leaf}\n-----END CERTIFICATE-----\n");
        let identity = Identity::from_pem(leaf, key.serialize_pem());
        let host = Arc::<Mutex<Host>>::default();
        let shared = Arc::clone(&host);
        let task = tokio::spawn(async move {
            for attempt in number..usize::MAX {
                session(cluster.channel(attempt, Some(&identity)), &shared).await;
                sleep(Duration::from_millis(200 + number as u64 % 500)).await;
            }
        });
        Self { host, task }
    }

    /// How many tasks it runs.
    pub(super) fn running(&self) -> usize {
        self.host.lock().running.len()
    }

    /// How often it has received its whole assignment set.
    pub(super) fn sessions(&self) -> usize {
        self.host.lock().sessions
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Host {
    fn carry_out(&mut self, task: v1::TaskAssignment) -> v1::TaskStatus {
        let state = task.desired_state().min(TaskState::Shutdown);
        match state {
            TaskState::Running => self.running.insert(task.task_id.clone()),
            _ => self.running.remove(&task.task_id),
        };
        v1::TaskStatus { task_id: task.task_id, state: state.into(), ..Default::default() }
    }

    fn usage(&self, elapsed_ms: u64) -> v1::UsageSample {
        let figures = || v1::UsageFigures { memory_bytes: Some(1e7), ..Default::default() };
        let tasks = self.running.iter().map(|task| (task.clone(), figures())).collect();
        v1::UsageSample { elapsed_ms, node: Some(figures()), tasks, ..Default::default() }
    }
}

/// Returns when the session ends, for whatever reason.
async fn session(channel: Channel, host: &Mutex<Host>) -> Option<()> {
    let (up, requests) = mpsc::unbounded_channel();
    let send = |message| up.send(v1::SessionRequest { message: Some(message) }).ok();
    send(Up::Register(v1::Register {
        address: "127.0.0.1:7444".to_owned(),
        data_address: "127.0.0.1".to_owned(),
        generation: controller_core::GENERATION,
        ..Default::default()
    }))?;
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(64 << 20);
    client.ready().await.ok()?;
    let request = tonic::Request::new(UnboundedReceiverStream::new(requests));
    let codec = tonic_prost::ProstCodec::<v1::SessionRequest, Response>::default();
    let call = client.streaming(request, "/roadstead.v1.Dispatch/Session".parse().ok()?, codec);
    let mut down = timeout(WELCOME_TIMEOUT, call).await.ok()?.ok()?.into_inner();
    let welcome = timeout(WELCOME_TIMEOUT, down.message()).await.ok()?.ok()??.welcome?;
    let mut heartbeats = interval(Duration::from_millis(welcome.heartbeat_ms.into()) / 2);
    let mut samples = interval(Duration::from_millis(welcome.usage_interval_ms.into()));
    let mut work = VecDeque::new();
    let mut report_at = Instant::now();
    loop {
        let message = tokio::select! {
            response = down.message() => {
                let assignments = response.ok()??.assignments?;
                host.lock().sessions += usize::from(assignments.complete);
                work.extend(assignments.update.into_iter().filter(|task| task.state() < task.desired_state()));
                continue;
            }
            _ = heartbeats.tick() => Up::Heartbeat(v1::Heartbeat::default()),
            _ = samples.tick() => Up::Usage(host.lock().usage(welcome.usage_interval_ms.into())),
            () = sleep_until(report_at), if !work.is_empty() => {
                report_at = Instant::now() + REPORT_INTERVAL;
                let done = work.drain(..work.len().min(TASKS_PER_REPORT));
                Up::Report(v1::Report { statuses: done.map(|task| host.lock().carry_out(task)).collect() })
            }
        };
        send(message)?;
    }
}
