//! Keeps an open page up to date: renders it again after each change, and sends the parts that differ.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::{Message, WebSocket};
use proto::v1;
use proto::v1::cluster_status_client::ClusterStatusClient;
use proto::v1::events_client::EventsClient;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::log::{self, Update};
use crate::url::Url;
use crate::view::{Memory, View, is_outage};
use crate::{Connection, Result, Transport, layout, page, ui};

/// Between two renderings while changes keep coming.
const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// Usage changes without any notice.
const USAGE_INTERVAL: Duration = Duration::from_secs(4);
/// Builds make progress without any notice.
const BUILD_INTERVAL: Duration = Duration::from_millis(750);
const RETRY_DELAY: Duration = Duration::from_millis(750);
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns when the browser has gone.
pub(crate) async fn serve(socket: &mut WebSocket, connection: Connection, url: Url) {
    let (sender, mut updates) = mpsc::channel(1);
    let deliver = async {
        loop {
            tokio::select! {
                Some(update) = updates.recv() => {
                    let message = Message::text(serde_json::to_string(&update).unwrap_or_default());
                    let Ok(Ok(())) = timeout(SEND_TIMEOUT, socket.send(message)).await else { return };
                }
                received = socket.recv() => if !matches!(received, Some(Ok(Message::Ping(_) | Message::Pong(_)))) {
                    return;
                }
            }
        }
    };
    tokio::select! {
        () = deliver => {}
        () = render(connection, url, sender) => {}
    }
}

async fn render(connection: Connection, url: Url, updates: mpsc::Sender<Update>) {
    let (notify, mut changes) = watch::channel(());
    // Its tasks end with it.
    let mut followers = JoinSet::new();
    let memory = Arc::<Memory>::default();
    let mut shown: Vec<String> = Vec::new();
    let mut follows_log = false;
    let interval = if url.section == "builds" { BUILD_INTERVAL } else { USAGE_INTERVAL };
    loop {
        let view = View::load(connection.clone(), url.clone(), memory.clone()).await;
        let update = match page::render(&view).await {
            Err(status) if is_outage(&status) => Update::Stale { reason: ui::reason(&status) },
            page => {
                let mut page = page.unwrap_or_else(|status| page::failure(&status));
                if followers.is_empty() {
                    let source = match &page.host {
                        Some(node) => Source::Engine(view.agent(node)),
                        None => Source::Cluster(view.cluster.clone()),
                    };
                    followers.spawn(source.watch(notify.clone()));
                }
                if let Some(query) = page.log.take().filter(|_| !follows_log) {
                    followers.spawn(log::follow(query, updates.clone()));
                    follows_log = true;
                }
                let parts: Vec<String> = layout::parts(&view, page).into_iter().map(String::from).collect();
                let changed =
                    parts.iter().enumerate().filter(|(index, part)| shown.get(*index) != Some(part));
                let changed = changed.map(|(index, part)| (index, part.clone())).collect();
                shown = parts;
                Update::Parts { count: shown.len(), changed }
            }
        };
        let is_stale = view.is_stale() || matches!(update, Update::Stale { .. });
        if updates.send(update).await.is_err() {
            return;
        }
        sleep(MIN_INTERVAL).await;
        // The page is rendered again either way.
        let _ = timeout(if is_stale { RETRY_DELAY } else { interval }, changes.changed()).await;
    }
}

/// Who tells of changes.
enum Source {
    Cluster(Transport),
    Engine(Transport),
}

impl Source {
    /// A broken stream counts as a change, so a controller too old to have one is polled.
    async fn watch(self, notify: watch::Sender<()>) {
        loop {
            // The next rendering shows what is wrong.
            let _ = self.forward(&notify).await;
            notify.send_replace(());
            sleep(RETRY_DELAY).await;
        }
    }

    async fn forward(&self, notify: &watch::Sender<()>) -> Result<()> {
        match self {
            Self::Cluster(cluster) => {
                let mut client = ClusterStatusClient::new(cluster.clone());
                let mut stream = client.watch_changes(v1::WatchChangesRequest {}).await?.into_inner();
                while stream.message().await?.is_some() {
                    notify.send_replace(());
                }
            }
            Self::Engine(agent) => {
                let mut client = EventsClient::new(agent.clone());
                let mut stream = client.follow_events(v1::FollowEventsRequest::default()).await?.into_inner();
                // For what has happened since the page was rendered.
                notify.send_replace(());
                while stream.message().await?.is_some() {
                    notify.send_replace(());
                }
            }
        }
        Ok(())
    }
}
