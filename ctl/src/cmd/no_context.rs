//! Without a context, `ctl` advises to create a cluster. That is wrong on a host that is in one.

use ctl_client::Target;
use ctl_client::error::Reason;
use ctl_client::view::printable;
use proto::v1::{GetInfoRequest, GetInfoResponse};

use crate::error::{CommandError, Kind};
use crate::global::Global;

/// The same error, or one with the advice for a node.
pub(crate) async fn explain(global: &Global, error: CommandError) -> CommandError {
    if error.is_no_agent() && !Target::from(global).has_cluster() {
        return error.hint("to use a cluster from this machine instead:  ctl context connect USER@HOST");
    }
    if error.reason != Some(Reason::NoContext) {
        return error;
    }
    let Some(node) = own_node(global).await else { return error };

    let session = if node.session { "is connected to" } else { "has no connection to" };
    let text = format!(
        "this host is node {} and {session} its cluster, but ctl has no credentials for the cluster here",
        printable(&node.node_name)
    );
    let error = CommandError::new(Kind::Environment, text)
        .hint("for the cluster, run this as root on a manager, or add a context:  ctl context create")
        .hint("for this host:  ctl info");
    if node.session {
        return error;
    }

    error.hint(
        "if all managers are lost, run this here or on a new host:  ctl cluster init --restore DESTINATION --secret-file FILE",
    )
}

/// What the agent of this host says, if it has joined a cluster.
async fn own_node(global: &Global) -> Option<GetInfoResponse> {
    let mut agent = Target::from(global).agent().await.ok()?;
    let info = agent.get_info(GetInfoRequest {}).await.ok()?.into_inner();
    (!info.node_id.is_empty()).then_some(info)
}
