//! This node as a member of the election: observes its router and its link, and holds or releases the addresses.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use agent_engine::network::NetworkError;
use agent_engine::network::floating::election::{Decision, Election, Observed, SILENCE, Survey};
use agent_engine::network::floating::{Addresses, Interface};
use agent_engine::problems;
use agent_identity::Identity;
use agent_node::error::describe;
use proto::v1::{FailoverReport, FloatingPlan};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{info, warn};

use super::exchange::{self, Exchange};
use super::hook::Hook;
use super::{Options, Shared};

/// The router's time to answer.
const ROUTER_TIMEOUT: Duration = Duration::from_secs(1);
/// Announcements get lost, so they are repeated at every step for this long after a takeover.
const ANNOUNCE_FOR: Duration = Duration::from_secs(3);
/// And this often later, for hosts and switches that were away.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(10);
/// After the kernel has refused an address, other routers get this long to take it.
const RETRY_AFTER: Duration = Duration::from_secs(30);
/// An agent that exits waits this long for its last report to be delivered.
const LAST_REPORT: Duration = Duration::from_millis(500);

pub(super) struct Member {
    shared: Arc<Shared>,
    options: Options,
    identity: watch::Receiver<Arc<Identity>>,
    kernel: Addresses,
    router: agent_router::Client,
    hook: Hook,
    plan: FloatingPlan,
    /// The plan's addresses; none while this node takes no part.
    addresses: Vec<IpAddr>,
    /// The tasks that talk to the other routers of the plan.
    exchanges: JoinSet<()>,
    interface: watch::Sender<Option<Interface>>,
    survey: watch::Sender<Survey>,
    /// When the router was last seen to accept connections.
    served: Option<Instant>,
    /// The addresses that are on the interface now.
    held: Vec<IpAddr>,
    acquired: Instant,
    announced: Instant,
    /// When and why the kernel last refused an address.
    refused: Option<(Instant, String)>,
}

impl Member {
    pub(super) fn new(
        shared: Arc<Shared>,
        options: &Options,
        router: agent_router::Client,
        identity: watch::Receiver<Arc<Identity>>,
    ) -> Result<Self, NetworkError> {
        Ok(Self {
            shared,
            options: options.clone(),
            identity,
            kernel: Addresses::open()?,
            router,
            hook: Hook::new(options.hook.clone()),
            plan: FloatingPlan::default(),
            addresses: Vec::new(),
            exchanges: JoinSet::new(),
            interface: watch::Sender::default(),
            survey: watch::Sender::default(),
            served: None,
            held: Vec::new(),
            acquired: Instant::now(),
            announced: Instant::now(),
            refused: None,
        })
    }

    pub(super) async fn set_plan(&mut self, plan: FloatingPlan) {
        if plan == self.plan {
            return;
        }
        let id = self.identity.borrow().node_id.clone();
        let (own, peers): (Vec<_>, Vec<_>) =
            plan.candidates.iter().cloned().partition(|peer| peer.node_id == id);
        // A saved plan may be of a cluster that this node has left.
        let addresses = plan.addresses.iter().filter(|_| !own.is_empty());
        let before =
            std::mem::replace(&mut self.addresses, addresses.filter_map(|text| text.parse().ok()).collect());
        let has_same_peers = std::mem::replace(&mut self.plan, plan).candidates == self.plan.candidates;
        self.refused = None;
        self.release(self.addresses.clone()).await;
        if self.addresses.is_empty() {
            self.exchanges = JoinSet::new();
            self.shared.report.send_replace(None);
            return;
        }
        if before.is_empty() {
            self.held = self.kernel.held(&self.addresses).await.unwrap_or_default();
            self.served = (!self.held.is_empty()).then(Instant::now);
            *self.shared.election.lock() = Election::new(id, !self.held.is_empty(), self.shared.now());
        } else if has_same_peers {
            return;
        }
        let ids: Vec<_> = peers.iter().map(|peer| peer.node_id.clone()).collect();
        self.shared.election.lock().set_peers(&ids, self.shared.now());
        let exchange = Exchange {
            shared: Arc::clone(&self.shared),
            identity: self.identity.clone(),
            in_cloud: self.options.hook.is_some(),
        };
        self.exchanges = exchange.start(peers, self.interface.subscribe(), self.survey.clone());
    }

    /// Observes, decides and acts once. Returns whether this node takes part.
    pub(super) async fn step(&mut self) -> bool {
        if self.addresses.is_empty() {
            return false;
        }
        let router_problem = self.check_router().await.err();
        let named = self.options.interface.as_deref();
        let found = self.kernel.interface(&self.addresses, named, self.options.hook.is_some()).await;
        self.interface.send_replace(found.as_ref().ok().copied());
        self.refused.take_if(|(at, _)| at.elapsed() > RETRY_AFTER);
        let refusal = self.refused.as_ref().map(|(_, why)| why.clone());
        let problem = found.as_ref().err().map(|error| describe(error)).or(refusal).or(router_problem);
        let reluctance =
            self.hook.failure().or_else(|| self.plan.drained.then(|| "the node is drained".to_owned()));
        let observed = Observed {
            has_link: found.is_ok(),
            serves: problem.is_none(),
            last_resort: reluctance.is_some(),
            survey: *self.survey.borrow(),
        };
        let decision = self.shared.election.lock().step(self.shared.now(), observed);
        self.carry_out(decision).await;
        self.publish(problem, reluctance);
        true
    }

    /// The agent exits, and leaves its router running if that `goes_on`.
    pub(super) async fn leave(mut self, goes_on: bool) {
        if self.addresses.is_empty() {
            return;
        }
        let decision = self.shared.election.lock().leave(self.shared.now(), goes_on);
        self.carry_out(decision).await;
        self.publish(Some("its agent has stopped".to_owned()), None);
        tokio::time::sleep(LAST_REPORT).await;
    }

    /// A router that fails is given [`SILENCE`] to be restarted.
    async fn check_router(&mut self) -> Result<(), String> {
        let problem = match tokio::time::timeout(ROUTER_TIMEOUT, self.router.status()).await {
            Ok(Ok(Some(status))) => {
                let mut listening = status.http.iter().chain(&status.https).map(std::net::SocketAddr::ip);
                if status.configured && listening.any(|address| address.is_unspecified()) {
                    self.served = Some(Instant::now());
                    return Ok(());
                }
                "its router does not listen on all addresses of the host"
            }
            Ok(Ok(None)) => "no router runs on it",
            Ok(Err(_)) | Err(_) => "its router does not answer",
        };
        if self.served.is_some_and(|at| at.elapsed() < SILENCE) { Ok(()) } else { Err(problem.to_owned()) }
    }

    async fn carry_out(&mut self, decision: Decision) {
        let interface = *self.interface.borrow();
        let (Decision::Hold(lifetime) | Decision::Acquire(lifetime), Some(interface)) = (decision, interface)
        else {
            return self.release(Vec::new()).await;
        };
        let is_new = matches!(decision, Decision::Acquire(_)) || self.held != self.addresses;
        self.held.clone_from(&self.addresses);
        for &address in &self.addresses {
            if let Err(error) = self.kernel.hold(interface, address, lifetime).await {
                self.refused = Some((Instant::now(), describe(&error)));
                return self.shared.news.notify_one();
            }
        }
        if is_new {
            info!(addresses = ?self.addresses, "holding the floating addresses");
            self.acquired = Instant::now();
            self.hook.acquire(self.addresses.clone());
        }
        if self.acquired.elapsed() < ANNOUNCE_FOR || self.announced.elapsed() > ANNOUNCE_EVERY {
            self.announced = Instant::now();
            for &address in &self.addresses {
                if let Err(error) = interface.announce(address) {
                    problems::failed(
                        "floating address",
                        &format!("cannot announce the floating address {address}"),
                        &error,
                    );
                }
            }
        }
    }

    /// Removes the addresses that this node holds, except those to `keep`.
    async fn release(&mut self, keep: Vec<IpAddr>) {
        let addresses: Vec<_> = self.held.extract_if(.., |address| !keep.contains(address)).collect();
        if addresses.is_empty() {
            return;
        }
        if self.held.is_empty() {
            self.hook.cancel();
        }
        info!(?addresses, "releasing floating addresses");
        if let Err(error) = self.kernel.release(&addresses).await {
            warn!(error = describe(&error), "cannot remove a floating address; it will expire");
        }
    }

    /// Tells the others. `problem` is why this node would be unavailable, `reluctance` why it is a last resort.
    fn publish(&self, problem: Option<String>, reluctance: Option<String>) {
        let mut report = exchange::to_wire(self.shared.election.lock().report());
        let is_unavailable = report.role() == proto::v1::failover_report::Role::Unavailable;
        let cut_off = || "it is cut off from the controllers and the other routers".to_owned();
        report.problem =
            if is_unavailable { problem.unwrap_or_else(cut_off) } else { reluctance.unwrap_or_default() };
        if self.refused.is_none() && self.hook.has_succeeded() {
            report.addresses = self.held.iter().map(ToString::to_string).collect();
        }
        self.shared.report.send_if_modified(|last: &mut Option<FailoverReport>| {
            if is_unavailable && last.as_ref().is_none_or(|last| last.problem != report.problem) {
                info!(reason = report.problem, "this node cannot hold the floating addresses");
            }
            report.sequence = last.as_ref().map_or(0, |last| last.sequence);
            if last.as_ref() == Some(&report) {
                return false;
            }
            report.sequence = next_sequence(report.sequence);
            *last = Some(report);
            true
        });
    }
}

/// The time in milliseconds, so that the numbers of the next agent are higher too.
fn next_sequence(last: u64) -> u64 {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis();
    u64::try_from(now).unwrap_or_default().max(last + 1)
}
