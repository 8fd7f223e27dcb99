//! Plain containers on the cluster's networks. A container gets its addresses from a controller when it first starts,
//! and keeps them until it is removed. Tasks have theirs from their assignment.
//!
//! Requests go one by one: what is given back is what no container has, as of that very request.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use agent_engine::container::ContainerEventKind;
use agent_engine::network::AddressRequest;
use agent_engine::{Container, Engine};
use agent_identity::store::Store;
use proto::v1::membership_client::MembershipClient;
use proto::v1::{JoinNetworkRequest, LeaveNetworksRequest};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Response, Status};
use tracing::debug;

/// Removals within this time are told together.
const MERGE: Duration = Duration::from_secs(1);
/// Until what could not be told is told again.
const AGAIN: Duration = Duration::from_secs(30);
/// The controller's time for an answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The plain containers of this host, as members of the cluster's networks.
#[derive(Debug)]
pub struct Membership {
    /// Whose containers they are.
    pub engine: Engine,
    /// Has this node's certificate, for whichever cluster it is in.
    pub store: Store,
}

impl Membership {
    /// Answers the engine's requests until told to stop.
    pub async fn run(self, stop: CancellationToken) {
        let mut requests: mpsc::Receiver<AddressRequest> = self.engine.address_requests();
        let mut events = self.engine.events();
        let mut members = BTreeSet::new();
        // Some may have been removed while no agent ran.
        let mut leave_at = Some(Instant::now());
        loop {
            tokio::select! {
                request = requests.recv() => match request {
                    Some(request) => {
                        self.answer(request, &mut members).await;
                    }
                    None => return,
                },
                event = events.recv() => match event {
                    Ok(event) if event.kind == ContainerEventKind::Removed && members.remove(&event.id) => {
                        leave_at = Some(soon(leave_at));
                    }
                    Ok(_) => {}
                    Err(RecvError::Lagged(_)) => leave_at = Some(soon(leave_at)),
                    Err(RecvError::Closed) => return,
                },
                () = sleep_until(leave_at.unwrap_or_else(Instant::now)), if leave_at.is_some() => {
                    leave_at = self.leave().await.err().map(|reason| {
                        debug!(reason, "cannot release the addresses of removed containers yet");
                        Instant::now() + AGAIN
                    });
                }
                () = stop.cancelled() => return,
            }
        }
    }

    async fn answer(&self, request: AddressRequest, members: &mut BTreeSet<String>) {
        let AddressRequest { container, network, addresses, aliases, answer } = request;
        let found = self.engine.inspect(&container).ok();
        let addresses = match found {
            Some(Container { config, .. }) if config.task.is_some() => Ok(addresses),
            found => {
                members.insert(container.clone());
                let names = found.into_iter().map(|found| found.name).chain(aliases).collect();
                let addresses = addresses.iter().map(ToString::to_string).collect();
                self.join(JoinNetworkRequest { container_id: container, network, names, addresses }).await
            }
        };
        // Nobody waits any more when the start was given up; the container still has its addresses.
        let _ = answer.send(addresses);
    }

    async fn join(&self, request: JoinNetworkRequest) -> Result<Vec<IpAddr>, String> {
        let mut client = self.client().await?;
        let joined = within(client.join_network(request)).await?;
        Ok(joined.addresses.iter().filter_map(|held| held.address.parse().ok()).collect())
    }

    /// Gives back the addresses of containers that are not there any more.
    async fn leave(&self) -> Result<(), String> {
        let mut client = self.client().await?;
        let container_ids = self.engine.list().into_iter().map(|container| container.id.clone()).collect();
        let request = LeaveNetworksRequest { container_ids, others: true };
        within(client.leave_networks(request)).await.map(drop)
    }

    async fn client(&self) -> Result<MembershipClient, String> {
        self.store.connect().await.map(MembershipClient::new).map_err(Into::into)
    }
}

/// When to report a removal: with the next report, unless that is a retry that is further off.
fn soon(planned: Option<Instant>) -> Instant {
    let latest = Instant::now() + MERGE;
    planned.map_or(latest, |planned| planned.min(latest))
}

/// The controller's answer, or the reason for its failure or timeout.
async fn within<T>(call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, String> {
    match timeout(TIMEOUT, call).await {
        Ok(answer) => answer.map(Response::into_inner).map_err(|status| status.message().to_owned()),
        Err(_) => Err(format!("no controller answered within {} s", TIMEOUT.as_secs())),
    }
}
