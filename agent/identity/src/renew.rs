//! Replaces the node's certificate when half of its life is over, so that there
//! is as long again to mend whatever keeps a renewal from succeeding. Where the
//! cluster takes it no more, the node joins again, if it can.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_engine::problems;
use agent_node::link::Link;
use proto::v1::RenewRequest;
use proto::v1::identity_client::IdentityClient;
use rustls::pki_types::CertificateDer;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tracing::{info, warn};

use super::store::{Store, StoreError};
use super::{Identity, IdentityError, Validity, key_and_request};
use crate::rejoin::{Loss, Rejoin, RejoinError};
use crate::tls::{self, DialError};

/// Pause after a renewal that failed.
const RETRY: Duration = Duration::from_secs(30);
/// The longest single sleep: a host that was suspended or whose clock was set
/// notices within this time.
const NAP: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
enum RenewError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("{0}")]
    Transport(#[from] tonic::transport::Error),
    #[error("the controller refused: {0}")]
    Refused(#[from] tonic::Status),
    #[error(transparent)]
    Answer(#[from] IdentityError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Rejoin(#[from] RejoinError),
}

impl RenewError {
    /// Why trying again would be in vain, if it would.
    fn loss(&self, current: &Identity) -> Option<Loss> {
        match self {
            Self::Refused(status) if status.code() == Code::PermissionDenied => Some(Loss::Removed),
            Self::Dial(DialError::Untrusted { .. }) => Some(Loss::Refused),
            // A host that has been off may be up before the controllers are, and must not become a new node for that.
            Self::Dial(_) => None,
            Self::Refused(status) if is_temporary(status) => None,
            _ => {
                let until = current.validity().ok()?.until;
                (until <= unix_seconds()).then_some(Loss::Expired)
            }
        }
    }
}

/// Whether a controller has taken the certificate, but has no leader yet or still has a session with this node.
fn is_temporary(status: &tonic::Status) -> bool {
    let is_an_answer = std::error::Error::source(status).is_none();
    is_an_answer && matches!(status.code(), Code::Unavailable | Code::Unauthenticated)
}

/// Seconds until half of the certificate's life is over; 0 when it is.
pub fn due_in(validity: Validity, now: i64) -> u64 {
    let half = validity.from + (validity.until - validity.from) / 2;
    u64::try_from(half - now).unwrap_or(0)
}

/// Renews for as long as the agent runs.
///
/// It does so at once when told that the cluster has other roots, or refuses the certificate. It notifies `reconnect`
/// when the session has outlived the certificate, as on a host that was suspended: an expired certificate is renewed only for a
/// node without a session.
pub async fn run(
    identity: watch::Sender<Arc<Identity>>,
    store: Store,
    again: Rejoin,
    told: Arc<Notify>,
    reconnect: Arc<Notify>,
    stop: CancellationToken,
) {
    let mut now = false;

    loop {
        let pause = match turn(&identity, &store, &again, now).await {
            Ok(pause) => {
                now = false;
                problems::clear("certificate");
                pause
            }
            Err(error) => {
                problems::failed(
                    "certificate",
                    "the node's certificate was not renewed; trying again",
                    &error,
                );
                if matches!(&error, RenewError::Refused(status) if status.code() == Code::Unauthenticated) {
                    reconnect.notify_waiters();
                }
                RETRY
            }
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = told.notified() => now = true,
            () = stop.cancelled() => return,
        }
    }
}

/// Renews if it is time; answers how long to sleep.
async fn turn(
    identity: &watch::Sender<Arc<Identity>>,
    store: &Store,
    again: &Rejoin,
    now: bool,
) -> Result<Duration, RenewError> {
    let current = Arc::clone(&identity.borrow());
    let due = Duration::from_secs(due_in(current.validity()?, unix_seconds()));
    if !due.is_zero() && !now {
        return Ok(due.min(NAP));
    }
    let renewed = match renew(&current).await {
        Ok(renewed) => renewed,
        Err(error) => match error.loss(&current) {
            Some(loss) => again.join(&current, loss).await?,
            None => return Err(error),
        },
    };
    store.save(&renewed)?;
    if renewed.node_id == current.node_id {
        info!("the node's certificate was renewed");
    } else {
        info!(node = renewed.node_id, before = current.node_id, "joined again");
    }
    identity.send_replace(Arc::new(renewed));
    Ok(RETRY)
}

async fn renew(current: &Identity) -> Result<Identity, RenewError> {
    let stream = current.dial().await?;
    let mut client = IdentityClient::new(tls::channel(stream).await?);
    let (key, csr_der) = key_and_request()?;
    let answer = client.renew(RenewRequest { csr_der }).await?.into_inner();
    let chain = answer.chain_der.into_iter().map(CertificateDer::from).collect();
    let renewed = Identity::new(
        current.node_id.clone(),
        current.cluster_id.clone(),
        current.controller.clone(),
        chain,
        key,
    )?;
    current.vouches_for(&renewed)?;
    let controllers = current.controllers.clone();
    let joined_with = current.joined_with.clone();
    Ok(Identity { controllers, joined_with, ..renewed })
}

/// Keeps what the session was told of the controllers, so that a restarted agent finds one of them.
pub async fn follow_controllers(
    identity: watch::Sender<Arc<Identity>>,
    store: Store,
    mut link: watch::Receiver<Link>,
) {
    while link.changed().await.is_ok() {
        let controllers = link.borrow_and_update().controllers.clone();
        let known = Arc::clone(&identity.borrow());
        if controllers.is_empty() || controllers == known.controllers {
            continue;
        }
        let knowing = with_controllers(&known, controllers);
        if let Err(error) = store.save(&knowing) {
            warn!(%error, "cannot save the controllers' addresses");
        }
        identity.send_replace(Arc::new(knowing));
    }
}

/// A controller that has left the list is not tried any more: after a recovery, the old one may come back with its old state.
/// An address that never was in the list is a user's, such as that of a load balancer, and stays.
fn with_controllers(known: &Identity, controllers: Vec<String>) -> Identity {
    let mut identity = known.clone();
    if known.controllers.contains(&known.controller)
        && !controllers.contains(&known.controller)
        && let Some(first) = controllers.first()
    {
        identity.controller.clone_from(first);
    }
    Identity { controllers, ..identity }
}

fn unix_seconds() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use proto::v1::identity_server::Identity as IdentityService;
    use proto::v1::{IssueRequest, IssueResponse, RenewResponse};
    use tonic::transport::Server;
    use tonic::{Request, Response, Status};

    use super::*;
    use crate::JoinToken;
    use test_ca::{Authority, CLUSTER, listen};

    /// Renews with the certificates of `issuing`, for callers that have one; knows no node but n1, and lets n2 join.
    struct Controller {
        issuing: Arc<Authority>,
    }

    #[tonic::async_trait]
    impl IdentityService for Controller {
        async fn issue(&self, request: Request<IssueRequest>) -> proto::Reply<IssueResponse> {
            Ok(Response::new(IssueResponse {
                node_id: "n2".into(),
                cluster_id: CLUSTER.into(),
                chain_der: self.issuing.answer(&request.into_inner().csr_der, "node", "n2"),
            }))
        }

        async fn renew(&self, request: Request<RenewRequest>) -> proto::Reply<RenewResponse> {
            let shown = request.peer_certs().filter(|chain| !chain.is_empty());
            let Some(shown) = shown else { return Err(Status::unauthenticated("no certificate")) };
            if !String::from_utf8_lossy(&shown[0]).contains("node/n1") {
                return Err(Status::permission_denied("it is not in this cluster"));
            }
            let chain_der = self.issuing.answer(&request.into_inner().csr_der, "node", "n1");
            Ok(Response::new(RenewResponse { chain_der }))
        }
    }

    async fn serve(shown: &Arc<Authority>, issuing: &Arc<Authority>) -> String {
        let (address, incoming) = listen(shown.controller()).await;
        let service = proto::v1::identity_server::service(Controller { issuing: Arc::clone(issuing) });
        tokio::spawn(Server::builder().add_routes(service.into()).serve_with_incoming(incoming));
        address
    }

    #[tokio::test]
    async fn a_renewal_has_a_new_key_and_is_otherwise_the_same_node() {
        let cluster = Arc::new(Authority::new());
        let old = cluster.node(Identity::new, "n1", &serve(&cluster, &cluster).await);
        let new = renew(&old).await.unwrap();
        assert_eq!(
            (&new.node_id, &new.controller, new.above()),
            (&old.node_id, &old.controller, old.above())
        );
        assert_ne!(new, old);
    }

    #[tokio::test]
    async fn a_renewal_from_another_root_is_not_taken() {
        let cluster = Arc::new(Authority::new());
        let old = cluster.node(Identity::new, "n1", &serve(&cluster, &Arc::new(Authority::new())).await);
        assert!(matches!(renew(&old).await, Err(RenewError::Answer(IdentityError::OtherRoot))));
    }

    /// Who the node is after a turn in which it was told to renew.
    async fn after_a_turn(old: &Identity, token: Option<JoinToken>) -> Result<String, RenewError> {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::new(directory.path());
        store.save(old).unwrap();
        let (identity, current) = watch::channel(Arc::new(old.clone()));
        let again = Rejoin { token, name: "host".into(), duties: None };
        let done = turn(&identity, &store, &again, true).await;
        let kept = store.load().unwrap().unwrap();
        assert_eq!(kept, **current.borrow(), "what is kept is what is used");
        done.map(|_| kept.node_id)
    }

    #[tokio::test]
    async fn a_removed_node_joins_again_with_a_token_that_it_has_not_used() {
        let cluster = Arc::new(Authority::new());
        let address = serve(&cluster, &cluster).await;
        let old: crate::JoinToken = cluster.token("old");
        let new: crate::JoinToken = cluster.token("new");
        let removed =
            Identity { joined_with: old.fingerprint(), ..cluster.node(Identity::new, "gone", &address) };
        for useless in [None, Some(old)] {
            let error = after_a_turn(&removed, useless).await.unwrap_err();
            assert!(matches!(error, RenewError::Rejoin(RejoinError::NoToken(Loss::Removed))), "{error}");
        }
        assert_eq!(after_a_turn(&removed, Some(new.clone())).await.unwrap(), "n2");
        let good = cluster.node(Identity::new, "n1", &address);
        assert_eq!(after_a_turn(&good, Some(new)).await.unwrap(), "n1", "a good identity is kept");
    }

    #[tokio::test]
    async fn a_node_joins_the_cluster_that_took_the_place_of_its_own() {
        let cluster = Arc::new(Authority::new());
        let before = Authority::new();
        let old = before.node(Identity::new, "n1", &serve(&cluster, &cluster).await);
        assert_eq!(after_a_turn(&old, Some(cluster.token("new"))).await.unwrap(), "n2");
        let error = after_a_turn(&old, Some(before.token("own"))).await.unwrap_err();
        assert!(matches!(error, RenewError::Rejoin(RejoinError::Join(..))), "{error}");
    }

    #[tokio::test]
    async fn a_node_that_was_away_for_too_long_joins_again_with_any_token() {
        let cluster = Arc::new(Authority::new());
        let token: crate::JoinToken = cluster.token("standing");
        let address = serve(&cluster, &cluster).await;
        let old = Identity {
            joined_with: token.fingerprint(),
            ..cluster.node_of_2020(Identity::new, "n1", &address)
        };
        assert_eq!(after_a_turn(&old, Some(token)).await.unwrap(), "n2");
        let error = after_a_turn(&old, None).await.unwrap_err().to_string();
        assert!(error.contains("expired") && error.contains("ctl cluster token"), "{error}");
    }

    #[test]
    fn an_expired_certificate_is_not_given_up_while_the_controllers_are_starting() {
        let old = Authority::new().node_of_2020(Identity::new, "n1", "c:1");
        let source = std::io::ErrorKind::ConnectionRefused.into();

        for error in [
            RenewError::Dial(DialError::Unreachable { address: "c:1".into(), source }),
            RenewError::Refused(Status::unavailable("no leader")),
            RenewError::Refused(Status::unauthenticated("the node has a session")),
        ] {
            assert_eq!(error.loss(&old), None, "{error}");
        }
    }

    #[test]
    fn a_certificate_is_renewed_at_half_of_its_life_and_not_before() {
        let validity = Validity { from: 1_000, until: 3_000 };
        assert_eq!(due_in(validity, 500), 1_500);
        assert_eq!(due_in(validity, 1_999), 1);
        assert_eq!(due_in(validity, 2_000), 0);
        assert_eq!(due_in(validity, 9_000), 0);
    }
}
