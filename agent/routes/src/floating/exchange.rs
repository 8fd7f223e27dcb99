//! Exchanges reports with the other routers, directly and through the leading controller, and surveys the network when
//! they fall silent. Certificates say whose a report is.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_engine::network::floating::Interface;
use agent_engine::network::floating::election::{INTERVAL, Report, Role, SILENCE, Survey};
use agent_identity::{Identity, peer, server, tls};
use futures::future::join_all;
use proto::Reply;
use proto::v1::failover_client::FailoverClient;
use proto::v1::failover_server::Failover;
use proto::v1::{
    self, ExchangeReportsResponse, FailoverReport, FloatingPeer, RelayedReport, failover_report,
};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tracing::debug;

use super::{Floating, Shared};

/// The largest message, in bytes: the reports of all routers.
const MAX_MESSAGE: usize = 256 << 10;
/// A host's time to accept or refuse a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(600);
/// Between two surveys.
const SURVEY_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn to_wire(report: Report) -> FailoverReport {
    let role = match report.role {
        Role::Unavailable => failover_report::Role::Unavailable,
        Role::Standby => failover_report::Role::Standby,
        Role::Holder => failover_report::Role::Holder,
        Role::Restarting => failover_report::Role::Restarting,
    };
    FailoverReport {
        role: role.into(),
        term: report.term,
        last_resort: report.last_resort,
        ..Default::default()
    }
}

impl Shared {
    fn heard(&self, node: &str, report: &FailoverReport, age: Duration) {
        let role = match report.role() {
            failover_report::Role::Unavailable => Role::Unavailable,
            failover_report::Role::Standby => Role::Standby,
            failover_report::Role::Holder => Role::Holder,
            failover_report::Role::Restarting => Role::Restarting,
        };
        let report =
            Report { role, term: report.term, last_resort: report.last_resort, sequence: report.sequence };
        if self.election.lock().heard(node, report, self.now().saturating_sub(age)) {
            self.news.notify_one();
        }
    }
}

/// Answers the other routers.
#[derive(Debug)]
pub struct Service {
    shared: Arc<Shared>,
    identity: watch::Receiver<Arc<Identity>>,
}

impl Floating {
    /// The gRPC service for other nodes.
    pub fn service(&self, identity: watch::Receiver<Arc<Identity>>) -> proto::Service {
        v1::failover_server::service(Service { shared: Arc::clone(&self.0), identity })
            .max_decoding_message_size(MAX_MESSAGE)
    }
}

#[tonic::async_trait]
impl Failover for Service {
    async fn exchange_reports(&self, request: Request<FailoverReport>) -> Reply<ExchangeReportsResponse> {
        let identity = Arc::clone(&self.identity.borrow());
        let caller =
            request.peer_certs().and_then(|chain| server::member(chain.first()?, &identity.cluster_id));
        let (_, node) = caller.ok_or_else(|| Status::unauthenticated("only nodes may call this"))?;
        self.shared.heard(&node, request.get_ref(), Duration::ZERO);
        let report = self.shared.report.borrow().clone();
        let own = RelayedReport { node_id: identity.node_id.clone(), report, age_ms: 0 };
        Ok(Response::new(ExchangeReportsResponse { reports: vec![own], same_host: false }))
    }
}

/// Calls the other routers and the controller.
#[derive(Clone)]
pub(super) struct Exchange {
    pub(super) shared: Arc<Shared>,
    pub(super) identity: watch::Receiver<Arc<Identity>>,
    /// A cloud answers ARP in place of hosts, so a survey says nothing. And a node that is cut off cannot call its API.
    pub(super) in_cloud: bool,
}

impl Exchange {
    /// Goes on until the result is dropped.
    pub(super) fn start(
        self,
        peers: Vec<FloatingPeer>,
        interface: watch::Receiver<Option<Interface>>,
        survey: watch::Sender<Survey>,
    ) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for peer in peers.iter().cloned().map(Some).chain([None]) {
            tasks.spawn(self.clone().keep_calling(peer));
        }
        tasks.spawn(async move {
            loop {
                let interface = *interface.borrow();
                survey.send_replace(self.survey(&peers, interface).await);
                sleep(SURVEY_PAUSE).await;
            }
        });
        tasks
    }

    /// Without a `peer`, calls the controller.
    async fn keep_calling(self, peer: Option<FloatingPeer>) {
        let mut reports = self.shared.report.subscribe();
        let mut channel = None;
        loop {
            let report = reports.borrow_and_update().clone();
            if let Some(report) = report {
                let called =
                    timeout(SILENCE, Box::pin(self.call(peer.as_ref(), channel.take(), report))).await;
                match called.unwrap_or_else(|_| Err("timed out".to_owned())) {
                    Ok(open) => channel = Some(open),
                    Err(error) => {
                        debug!(?peer, error, "cannot exchange reports about the floating addresses");
                    }
                }
            }
            // A change is sent at once.
            let _ = timeout(INTERVAL, reports.changed()).await;
        }
    }

    async fn call(
        &self,
        peer: Option<&FloatingPeer>,
        open: Option<Channel>,
        report: FailoverReport,
    ) -> Result<Channel, String> {
        let identity = Arc::clone(&self.identity.borrow());
        let channel = match (open, peer) {
            (Some(channel), _) => channel,
            (None, Some(peer)) => peer::dial(&identity, &peer.node_id, &peer.address).await?,
            (None, None) => {
                let stream = identity.dial().await.map_err(|error| error.to_string())?;
                tls::channel(stream).await.map_err(|error| error.to_string())?
            }
        };
        let mut client = FailoverClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE);
        let response =
            client.exchange_reports(report).await.map_err(|status| status.to_string())?.into_inner();
        if peer.is_none() && (self.in_cloud || !response.same_host) {
            self.shared.election.lock().reached_controller(self.shared.now());
        }
        // A node speaks only for itself.
        for relayed in
            response.reports.iter().filter(|one| peer.is_none_or(|peer| peer.node_id == one.node_id))
        {
            if let Some(report) = &relayed.report {
                self.shared.heard(&relayed.node_id, report, Duration::from_millis(relayed.age_ms.into()));
                if peer.is_some() {
                    self.shared.election.lock().answered(&relayed.node_id, self.shared.now());
                }
            }
        }
        Ok(channel)
    }

    /// Sends nothing while all routers report.
    async fn survey(&self, peers: &[FloatingPeer], interface: Option<Interface>) -> Survey {
        let now = self.shared.now();
        let interface = interface.filter(|_| !self.in_cloud && self.shared.election.lock().needs_survey(now));
        let silent = peers.iter().filter(|peer| self.shared.election.lock().is_silent(&peer.node_id, now));
        let probes: Vec<_> = silent.map(|peer| self.is_filtered(peer, interface)).collect();
        let gateway = async { interface?.gateway_answers().await };
        let (filtered, gateway_answers) = tokio::join!(join_all(probes), gateway);
        Survey { gateway_answers, is_filtered: filtered.contains(&true) }
    }

    /// Tries to reach the host of a silent router. Returns whether it answers on `interface`, but not by TCP.
    async fn is_filtered(&self, peer: &FloatingPeer, interface: Option<Interface>) -> bool {
        let host = peer.address.parse().ok().map(|address: SocketAddr| address.ip());
        let is_up = async { interface?.answers(host?).await }.await == Some(true);
        let is_reachable = match timeout(CONNECT_TIMEOUT, TcpStream::connect(peer.address.as_str())).await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
            Err(_) => false,
        };
        if is_reachable {
            self.shared.election.lock().reached(&peer.node_id, self.shared.now());
        }
        is_up && !is_reachable
    }
}
