//! What a host does once the cluster has refused it because it has a copy of the disk of a node that is running.
//!
//! It records that, so that it cannot take the original's place while that reboots. It stops its controller and its tasks, and
//! keeps its volumes. Until it leaves the cluster, it only tells the controllers that it is there, for `ctl status`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_engine::problems;
use agent_identity::rejoin::Rejoin;
use agent_identity::store::Store;
use agent_identity::{Identity, renew, tls};
use proto::v1::dispatch_client::DispatchClient;
use proto::v1::session_request::Message;
use proto::v1::{CloneNotice, SessionRequest};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tracing::debug;

use super::service::failed;
use super::{HOST_SECRET, Running, Shared};

const NOTICE_INTERVAL: Duration = Duration::from_secs(5);
/// For the leader to tell a clone from a node.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(8);
const SUBJECT: &str = "clone";

impl Shared {
    /// Runs for as long as it is polled.
    pub(super) async fn retire_when_refused(&self) {
        let mut link = self.parts.link.subscribe();

        while link.wait_for(|link| link.is_clone).await.is_ok() {
            self.retire().await;
            // Never an error: this holds the sender.
            let _ = link.wait_for(|link| !link.is_clone).await;
        }
    }

    pub(super) fn is_clone(&self) -> bool {
        self.parts.link.borrow().is_clone
    }

    /// Waits for the cluster's verdict on a host that has no session yet. If none comes, the controllers are out of reach.
    pub(super) async fn turns_out_to_be_clone(&self) -> bool {
        let mut link = self.parts.link.subscribe();
        let _ = timeout(VERDICT_TIMEOUT, link.wait_for(|link| link.connected || link.is_clone)).await;
        self.is_clone()
    }

    /// Holds back the controller of a manager that has booted at an address which the cluster does not know. That of a clone
    /// would vote in the original's name, and draw its messages.
    pub(super) async fn wait_for_verdict_on_new_address(&self) {
        let Some(addresses) = self.files.addresses() else { return };
        let known = self.parts.link.borrow().controllers.clone();
        let is_new = !known.is_empty() && !known.contains(&addresses.advertise);

        if is_new && self.controller.has_data() && self.controller.pid().is_none() {
            self.turns_out_to_be_clone().await;
        }
    }

    async fn retire(&self) {
        let running = &mut *self.running.lock().await;
        // It may have left meanwhile.
        if !self.is_clone() {
            return;
        }

        let store = &self.parts.store;
        let node_id = self.parts.link.borrow().node_id.clone();
        let mut summaries = vec![format!(
            "this host has a copy of the disk of another node, and runs no tasks. To make it a node of its own, run `ctl \
             cluster leave` and join again. To make it that node instead, switch the other host off for good, delete {}, and \
             restart the agent",
            store.clone_mark().display()
        )];
        if !store.is_clone_of(&node_id)
            && let Err(error) = store.mark_as_clone_of(&node_id)
        {
            summaries.push(problems::summary("cannot record that this host is a clone", &error));
        }
        problems::set(SUBJECT, summaries);

        self.controller.stop().await;
        self.disconnect(running).await;
        self.parts.features.remove().await;

        let stop = self.parts.stop.child_token();
        let calling = stop.clone().run_until_cancelled_owned(Box::pin(keep_calling(store.clone())));
        let task = tokio::spawn(async move {
            calling.await;
        });
        *running = Some(Running { stop, task });
    }

    /// Drops what would make this host succeed the original when it joins again: its secret, and the IDs of its volumes.
    pub(super) async fn forget_original(&self) -> Result<(), Status> {
        let secret = self.parts.options.data_dir.join(HOST_SECRET);
        if let Err(error) = std::fs::remove_file(&secret)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(failed(format!("cannot delete {}: {error}", secret.display())));
        }

        self.parts.features.disown_volumes().await?;
        problems::clear(SUBJECT);
        Ok(())
    }
}

/// Sends notices, and renews the certificate that they need.
async fn keep_calling(store: Store) {
    let Ok(Some(identity)) = store.load() else { return };
    let (identity, current) = watch::channel(Arc::new(identity));

    // Without a token: only a user makes a clone a node of its own.
    let again = Rejoin { token: None, name: String::new(), duties: None };
    let renewal =
        renew::run(identity, store, again, Arc::default(), Arc::default(), CancellationToken::new());

    let notices = async {
        loop {
            let identity = Arc::clone(&current.borrow());
            let answer = timeout(NOTICE_INTERVAL, send_notice(&identity)).await;
            debug!(?answer, "told the controllers of this clone");
            sleep(NOTICE_INTERVAL).await;
        }
    };
    tokio::select! {
        () = renewal => {}
        () = notices => {}
    }
}

async fn send_notice(identity: &Identity) -> Result<(), Status> {
    let stream = identity.dial().await.map_err(failed)?;
    let address = stream.get_ref().0.local_addr().map_err(failed)?.ip().to_canonical().to_string();
    let mut client = DispatchClient::new(tls::channel(stream).await.map_err(failed)?);

    let notice = SessionRequest { message: Some(Message::CloneNotice(CloneNotice { address })) };
    let mut answers = client.session(futures::stream::iter([notice])).await?.into_inner();
    answers.message().await.map(drop)
}
