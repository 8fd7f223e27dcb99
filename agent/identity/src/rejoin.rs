//! Coming back to a cluster: a node that was away for longer than its certificate lives, or that was removed, joins again with the
//! token that it was given for it. What the cluster still takes is never given up, and nothing before there is something better.

use std::fmt;
use std::sync::Arc;

use futures::future::BoxFuture;

use super::join::join;
use super::{Identity, JoinError, JoinToken};

/// Why an identity is of no use any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Loss {
    /// Its certificate has ended.
    Expired,
    /// There is another cluster now, or somebody else at its address.
    Refused,
    /// The cluster says that the node is not in it any more.
    Removed,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "this node's certificate expired while it was offline",
            Self::Refused => "a different cluster answers at its controllers' address",
            Self::Removed => "this node was removed from its cluster",
        })
    }
}

/// The work that a node does for its cluster.
pub trait EndDuties: fmt::Debug + Send + Sync {
    /// Stops all of it, because the cluster has removed this node.
    fn end(&self) -> BoxFuture<'_, ()>;
}

/// The settings for joining again.
#[derive(Debug, Clone)]
pub struct Rejoin {
    /// `--token`, if there is one.
    pub token: Option<JoinToken>,
    /// The name wished for.
    pub name: String,
    /// Ended first, if the node was removed.
    pub duties: Option<Arc<dyn EndDuties>>,
}

/// Why it does not come back.
#[derive(Debug, thiserror::Error)]
pub enum RejoinError {
    /// There is no token that it may use.
    #[error(
        "{0}: to join again, it needs --join and a new token from `ctl cluster token` (--token, or \
         ROADSTEAD_JOIN_TOKEN in /etc/roadstead/agent.conf), and a restart of the agent"
    )]
    NoToken(Loss),
    /// It has one, which did not help.
    #[error("{0}, and cannot join again: {1}")]
    Join(Loss, #[source] JoinError),
}

impl Rejoin {
    /// A new identity, from the first controller that answers. What a node did for the cluster that removed it ends before.
    ///
    /// # Errors
    /// Without a token, or with what the last controller said.
    pub async fn join(&self, old: &Identity, loss: Loss) -> Result<Identity, RejoinError> {
        if let (Loss::Removed, Some(duties)) = (loss, &self.duties) {
            duties.end().await;
        }
        let token = self.token.as_ref().filter(|token| may_use(token, old, loss));
        let token = token.ok_or(RejoinError::NoToken(loss))?;
        let mut joined = join(&old.controller, token, &self.name).await;
        for other in old.controllers().skip(1) {
            if !joined.as_ref().is_err_and(JoinError::is_transient) {
                break;
            }
            joined = join(other, token, &self.name).await;
        }
        joined.map_err(|error| RejoinError::Join(loss, error))
    }
}

/// A removed node must not rejoin with the token that it first joined with.
fn may_use(token: &JoinToken, old: &Identity, loss: Loss) -> bool {
    loss == Loss::Expired || token.fingerprint() != old.joined_with
}
