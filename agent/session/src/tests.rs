//! Sessions with a controller that is made for the test, over real TLS.

use std::time::Duration;

use agent_routes::router;
use agent_supervisor::supervisor;
use agent_supervisor::world::{Failure, World};
use agent_task::machine::{Health, Seen};
use proto::v1::dispatch_server::Dispatch;
use proto::v1::session_request::Message as Up;
use proto::v1::session_response::Message as Down;
use proto::v1::{self, Assignments, SessionRequest, SessionResponse, TaskAssignment, TaskState, Welcome};
use proto::{Reply, Responses, Streaming};
use test_ca::{Authority, listen};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use super::*;

/// One session as the controller sees it.
struct Peer {
    up: Streaming<SessionRequest>,
    down: mpsc::Sender<Result<SessionResponse, Status>>,
}

impl Peer {
    async fn next(&mut self) -> Up {
        let message = tokio::time::timeout(Duration::from_secs(120), self.up.message()).await;
        message.expect("a message in time").unwrap().unwrap().message.unwrap()
    }

    async fn next_but_heartbeats(&mut self) -> Up {
        loop {
            match self.next().await {
                Up::Heartbeat(_) => {}
                other => return other,
            }
        }
    }

    async fn say(&self, message: Down) {
        self.down.send(Ok(SessionResponse { message: Some(message) })).await.unwrap();
    }

    async fn welcome(&self) {
        let welcome = Welcome {
            takes_health: false,
            node_id: "n1".into(),
            node_name: "host-2".into(),
            // More often than reports are batched, which must not hold them back.
            heartbeat_ms: 40,
            lease_ms: 300,
            controllers: Vec::new(),
            usage_interval_ms: 0,
        };
        self.say(Down::Welcome(welcome)).await;
    }

    async fn assign(&self, complete: bool, applies_to: &str, results_in: &str, update: Vec<TaskAssignment>) {
        self.say(Down::Assignments(Assignments {
            complete,
            applies_to: applies_to.into(),
            results_in: results_in.into(),
            update,
            ..Assignments::default()
        }))
        .await;
    }
}

/// Hands each session to the test.
struct Controller {
    sessions: mpsc::Sender<Peer>,
}

#[tonic::async_trait]
impl Dispatch for Controller {
    async fn session(
        &self,
        request: Request<Streaming<SessionRequest>>,
    ) -> Reply<Responses<SessionResponse>> {
        let (down, stream) = mpsc::channel(8);
        let peer = Peer { up: request.into_inner(), down };
        self.sessions.send(peer).await.map_err(|_| Status::unavailable("the test is over"))?;
        Ok(Response::new(Box::pin(ReceiverStream::new(stream))))
    }
}

/// A world whose tasks run at once, except a stack's: these never get their volumes.
#[derive(Default)]
struct Instant {
    running: parking_lot::Mutex<std::collections::BTreeSet<String>>,
}

impl World for Instant {
    fn see(&self, task_id: &str) -> Seen {
        match self.running.lock().contains(task_id) {
            true => Seen::Running { address: None, pid: 5, health: Health::Good },
            false => Seen::Absent,
        }
    }

    fn tasks(&self) -> Vec<String> {
        Vec::new()
    }

    fn writers(&self) -> Vec<agent_task::overlap::Writer> {
        Vec::new()
    }

    fn slot_volumes(&self, _: &TaskAssignment) -> Vec<String> {
        Vec::new()
    }

    async fn adopt_volumes(&self, _: &[Arc<TaskAssignment>]) {
        std::future::pending::<()>().await;
    }

    async fn prepare(&self, task: Arc<TaskAssignment>, _: CancellationToken) -> Result<(), String> {
        self.running.lock().insert(task.task_id.clone());
        Ok(())
    }

    async fn start(&self, _: Arc<TaskAssignment>) -> Result<(), Failure> {
        Ok(())
    }

    async fn probe(&self, _: &TaskAssignment, open: Vec<u32>) -> agent_task::ports::Probe {
        agent_task::ports::Probe { open, ..Default::default() }
    }

    async fn stop(&self, task_id: &str) -> Result<(), String> {
        self.running.lock().remove(task_id);
        Ok(())
    }

    async fn remove(&self, _: &str) -> Result<(), String> {
        Ok(())
    }
}

struct Bench {
    sessions: mpsc::Receiver<Peer>,
    link: watch::Receiver<Link>,
    stop: CancellationToken,
}

impl Bench {
    async fn new() -> Self {
        let authority = Authority::new();
        let (sessions, inbox) = mpsc::channel(4);
        let (address, incoming) = listen(authority.controller()).await;
        let service = v1::dispatch_server::service(Controller { sessions });
        tokio::spawn(Server::builder().add_routes(service.into()).serve_with_incoming(incoming));
        let stop = CancellationToken::new();
        let reports = Reports::default();
        let (link, link_seen) = watch::channel(Link::default());
        let (_, identity) = watch::channel(Arc::new(authority.node(Identity::new, "n1", &address)));
        let name = "host".into();
        let address = ":7444".into();
        let labels = BTreeMap::new();
        let node = Node {
            max_tasks: 10,
            name,
            address,
            data_address: None,
            metrics_address: None,
            labels,
            generic_resources: Vec::new(),
            data_dir: "/proc".into(),
        };
        let tasks = supervisor::start(Arc::new(Instant::default()), reports.clone(), stop.clone());
        let neighbours = Neighbours::default();
        let fabric = None;
        let ended = stop.clone();
        let renew = Arc::default();
        let session = Session {
            identity,
            renew,
            reconnect: Arc::default(),
            node,
            duties: Duties {
                registry: None,
                tasks,
                fabric,
                router: router::Router::default(),
                floating: Default::default(),
                volumes: None,
            },
            neighbours,
            reports,
            sampler: None,
            link,
            stop: ended,
        };
        tokio::spawn(session.run());
        Self { sessions: inbox, link: link_seen, stop }
    }

    async fn peer(&mut self) -> Peer {
        let peer = tokio::time::timeout(Duration::from_secs(120), self.sessions.recv()).await;
        peer.expect("a session in time").unwrap()
    }

    async fn linked(&mut self, connected: bool) {
        let wait = self.link.wait_for(|link| link.connected == connected);
        tokio::time::timeout(Duration::from_secs(120), wait).await.expect("linked in time").unwrap();
    }
}

fn wanted(id: &str, state: TaskState) -> TaskAssignment {
    TaskAssignment {
        task_id: id.into(),
        desired_state: TaskState::Running.into(),
        state: state.into(),
        ..TaskAssignment::default()
    }
}

/// Until the peer hears that `id` is running.
async fn hears_running(peer: &mut Peer, id: &str) {
    loop {
        if let Up::Report(report) = peer.next().await
            && report
                .statuses
                .iter()
                .any(|status| status.task_id == id && status.state() == TaskState::Running)
        {
            return;
        }
    }
}

#[tokio::test]
async fn an_agent_registers_beats_and_reports_what_it_was_assigned() {
    let mut bench = Bench::new().await;
    let mut peer = bench.peer().await;
    let Up::Register(register) = peer.next().await else { panic!("it does not register first") };
    let address: std::net::SocketAddr = register.address.parse().expect("its host is filled in");
    assert_eq!((register.name.as_str(), address.port()), ("host", 7444));
    assert!(dial::is_local(address.ip()));
    peer.welcome().await;
    bench.linked(true).await;
    assert_eq!(bench.link.borrow().node_name, "host-2");
    assert!(matches!(peer.next().await, Up::Heartbeat(_)));
    peer.assign(true, "", "1", vec![wanted("a", TaskState::Assigned)]).await;
    hears_running(&mut peer, "a").await;
    peer.assign(false, "1", "2", vec![wanted("b", TaskState::Assigned)]).await;
    hears_running(&mut peer, "b").await;
    bench.stop.cancel();
}

#[tokio::test]
async fn heartbeats_go_on_while_assignments_wait() {
    let mut bench = Bench::new().await;
    let mut peer = bench.peer().await;
    assert!(matches!(peer.next().await, Up::Register(_)));
    peer.welcome().await;
    let slow =
        TaskAssignment { stack: Some(proto::v1::StackRules::default()), ..wanted("a", TaskState::Assigned) };
    peer.assign(true, "", "0", vec![slow]).await;
    // More than the supervisor's queue holds.
    for version in 0..300 {
        peer.assign(false, &version.to_string(), &(version + 1).to_string(), vec![]).await;
    }
    for _ in 0..50 {
        assert!(matches!(peer.next().await, Up::Heartbeat(_)));
    }
}

#[tokio::test]
async fn a_broken_session_is_begun_again_and_unheard_reports_are_repeated() {
    let mut bench = Bench::new().await;
    let mut peer = bench.peer().await;
    peer.welcome().await;
    peer.assign(true, "", "1", vec![wanted("a", TaskState::Assigned)]).await;
    hears_running(&mut peer, "a").await;
    drop(peer);
    bench.linked(false).await;
    let mut peer = bench.peer().await;
    assert!(matches!(peer.next_but_heartbeats().await, Up::Register(_)));
    peer.welcome().await;
    peer.assign(true, "", "9", vec![wanted("a", TaskState::Preparing)]).await;
    hears_running(&mut peer, "a").await;
    bench.linked(true).await;
}

#[tokio::test]
async fn a_gap_in_the_chain_makes_the_agent_begin_again() {
    let mut bench = Bench::new().await;
    let peer = bench.peer().await;
    peer.welcome().await;
    peer.assign(true, "", "1", vec![]).await;
    peer.assign(false, "2", "3", vec![wanted("a", TaskState::Assigned)]).await;
    let mut again = bench.peer().await;
    assert!(matches!(again.next().await, Up::Register(_)));
}

#[tokio::test]
async fn a_controller_that_does_not_welcome_is_left() {
    let mut bench = Bench::new().await;
    let peer = bench.peer().await;
    peer.assign(true, "", "1", vec![]).await;
    bench.peer().await;
}
