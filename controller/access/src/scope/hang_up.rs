//! Ends the process of an exec whose user has lost their rights. Otherwise a process outlives its call.

use std::time::Duration;

use bytes::Bytes;
use proto::rpc::Payload as _;
use proto::v1::exec_client::ExecClient;
use proto::v1::exec_session_response::Message;
use proto::v1::{ExecSessionResponse, KillExecRequest};
use tokio::sync::oneshot;
use tonic::transport::Channel;

use crate::revoke::Rights;

/// A shell passes it on to its jobs.
const SIGHUP: i32 = 1;
const SIGKILL: i32 = 9;
const KILL_DELAY: Duration = Duration::from_secs(1);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Watches one exec until it is dropped.
pub(super) struct HangUp {
    node: Channel,
    rights: Rights,
    /// Set once the process has started.
    watching: Option<oneshot::Sender<()>>,
}

impl HangUp {
    pub(super) fn new(node: Channel, rights: Rights) -> Self {
        Self { node, rights, watching: None }
    }

    /// Takes the ID of the exec from the first response.
    pub(super) fn observe(&mut self, frame: &Bytes) {
        if self.watching.is_none()
            && let Ok(ExecSessionResponse { message: Some(Message::Started(started)) }) =
                ExecSessionResponse::read(frame.clone())
        {
            let (sender, dropped) = oneshot::channel();
            self.watching = Some(sender);
            tokio::spawn(watch(ExecClient::new(self.node.clone()), started.id, self.rights.clone(), dropped));
        }
    }
}

async fn watch(mut node: ExecClient, id: String, rights: Rights, dropped: oneshot::Receiver<()>) {
    tokio::select! {
        _ = rights.clone().lost() => {}
        _ = dropped => if rights.check().is_ok() { return },
    }
    for signal in [SIGHUP, SIGKILL] {
        // First the client gets the reason, and not an exit code.
        tokio::time::sleep(KILL_DELAY).await;
        // An error means that the process has ended.
        let _ =
            tokio::time::timeout(CALL_TIMEOUT, node.kill(KillExecRequest { id: id.clone(), signal })).await;
    }
}
