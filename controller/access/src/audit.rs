//! Audit entries for what no command of the Raft log records: refusals, and what users do on nodes.

use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::node_client::Destination;
use controller_consensus::store::ProposeError;
use controller_core::AuditEntry;
use proto::rules::Rpc;
use proto::v1::audit_feed_client::AuditFeedClient;
use proto::v1::audit_feed_server::AuditFeed;
use proto::{Reply, v1};
use tonic::{Request, Response};

use crate::Context;

const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// More than the log keeps of a text.
const MAX_CHARS: usize = 1024;

/// Whether a call does more on a node than read.
pub(crate) fn acts_on_a_node(rpc: &Rpc) -> bool {
    rpc.is_forwarded_to_node() && !rpc.is_read_only()
}

/// A call as the audit log names it: `Exec.Session`.
pub(crate) fn action(rpc: &Rpc) -> String {
    format!("{}.{}", rpc.service().rsplit('.').next().unwrap_or_default(), rpc.method())
}

/// Records what the user with this ID does. Without a leader only this controller's own log has it, so that people can
/// still enter containers.
pub(crate) async fn done(context: &Context, user: &str, action: &str, object: &str) -> Result<(), ApiError> {
    tracing::info!(user, action, "auditing a user's call");
    record(context, entry(user, action, object, "")).await
}

/// Records a refusal.
pub(crate) async fn refused(context: &Context, user: &str, action: &str, object: &str, why: &str) {
    if let Err(error) = record(context, entry(user, action, object, why)).await {
        tracing::warn!(user, action, why, %error, "cannot write a refusal to the audit log");
    }
}

fn entry(user: &str, action: &str, object: &str, refused: &str) -> AuditEntry {
    let short = |text: &str| format!("{text:.MAX_CHARS$}");
    AuditEntry {
        number: 0,
        at: clock(),
        user: short(user),
        action: short(action),
        object: short(object),
        refused: short(refused),
    }
}

async fn record(context: &Context, entry: AuditEntry) -> Result<(), ApiError> {
    match context.store.audit(entry.clone()).await {
        Err(ProposeError::NotLeader { .. }) => {
            if send_to_leader(context, entry.clone()).await.is_none() {
                tracing::warn!(?entry, "no leader has taken this entry of the audit log");
            }
            Ok(())
        }
        written => Ok(written?),
    }
}

async fn send_to_leader(context: &Context, entry: AuditEntry) -> Option<()> {
    let leader =
        Destination::of_controller(context.store.state().controller(context.store.status().leader?)?);
    let AuditEntry { user, action, object, refused, .. } = entry;
    let mut client = AuditFeedClient::new(context.controllers.channel(&leader).ok()?);
    let call =
        client.record_audit(v1::AuditEntry { user, action, object, refused, ..v1::AuditEntry::default() });
    tokio::time::timeout(LEADER_TIMEOUT, call).await.ok()?.ok().map(drop)
}

#[tonic::async_trait]
impl AuditFeed for Context {
    async fn record_audit(&self, request: Request<v1::AuditEntry>) -> Reply<v1::RecordAuditResponse> {
        let v1::AuditEntry { user, action, object, refused, .. } = request.get_ref();
        self.store.audit(entry(user, action, object, refused)).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::RecordAuditResponse {}))
    }
}
