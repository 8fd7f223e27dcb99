//! The history of the cluster's events, which each controller keeps for itself.
//!
//! ```text
//!   raft thread ──► Backlog (bounded) ──► run ──► EventLog (memory) ──► readers
//!                          other controllers ─┘└► EventFile
//! ```
//!
//! The log only grows at its end. Where this controller has skipped changes, by a snapshot or a lost file, it first
//! copies their events from another controller, or records that they are missing.

mod file;
mod filter;
mod log;

use std::path::PathBuf;
use std::time::Duration;

use controller_api::finding::severity_to_wire;
use controller_base::clock::clock;
use controller_ca::node_client::Destination;
use controller_consensus::backlog::Backlog;
use controller_consensus::store::settled;
use controller_core::history::Record;
use proto::v1;
use proto::v1::event_feed_client::EventFeedClient;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use self::file::EventFile;
use crate::Context;

pub(crate) use self::filter::Filter;
pub(crate) use self::log::{EventLog, Position};

/// For one other controller to send its events.
const COPY_TIMEOUT: Duration = Duration::from_secs(10);
/// How often all others are asked, a second apart.
const COPY_ATTEMPTS: usize = 10;

/// The shared log; subscribers hear when it grows.
pub type Events = watch::Sender<EventLog>;

/// Keeps the log and its file up to date, for as long as it is polled.
pub(crate) async fn run(context: Context, path: PathBuf) {
    let Ok((mut file, log)) = spawn_blocking(|| EventFile::open(path)).await else { return };
    context.events.send_replace(log);
    let mut changes = context.store.changes();
    loop {
        let known = context.events.borrow().version();
        let Backlog { after, until, records } = context.store.take_backlog();
        if until > known {
            let mut events = if after > known { skipped(&context, known, after).await } else { Vec::new() };
            events.extend(records.into_iter().filter(|record| record.version > known).map(to_wire));
            if context.store.status().leading {
                events.iter().for_each(trace);
            }
            context.events.send_modify(|log| log.append(&events, until));
            let log = context.events.clone();
            let save = move || {
                file.save(events, &log);
                file
            };
            let Ok(saved) = spawn_blocking(save).await else { return };
            file = saved;
        }
        if settled(&mut changes).await.is_err() {
            return;
        }
    }
}

/// The events of changes that this controller did not apply itself.
async fn skipped(context: &Context, after_version: u64, until_version: u64) -> Vec<v1::ClusterEvent> {
    let own = context.store.status().id;
    let state = context.store.state();
    let others: Vec<_> = state.controllers().filter(|controller| controller.number != own).collect();
    let request = v1::CopyEventsRequest { after_version, until_version };
    for _ in 0..if others.is_empty() { 0 } else { COPY_ATTEMPTS } {
        for other in &others {
            let other = Destination::of_controller(other);
            if let Ok(Some(events)) = timeout(COPY_TIMEOUT, copy(context, &other, request)).await {
                return events;
            }
        }
        sleep(Duration::from_secs(1)).await;
    }
    vec![log::missed(
        Position::end_of(until_version),
        clock().0,
        "no controller that answered had recorded them",
    )]
}

async fn copy(
    context: &Context,
    from: &Destination,
    request: v1::CopyEventsRequest,
) -> Option<Vec<v1::ClusterEvent>> {
    let mut client = EventFeedClient::new(context.controllers.channel(from).ok()?);
    let mut pages = client.copy_events(request).await.ok()?.into_inner();
    let mut events = Vec::new();
    loop {
        let page = pages.message().await.ok()??;
        events.extend(page.events);
        if page.caught_up {
            return Some(events);
        }
    }
}

/// Trouble also goes to the leader's own log, where people look when the API does not answer.
fn trace(event: &v1::ClusterEvent) {
    if event.severity() > v1::Severity::Info {
        tracing::info!(cause = event.cause, "{}", event.summary);
    }
}

fn to_wire(record: Record) -> v1::ClusterEvent {
    v1::ClusterEvent {
        position: Some(v1::EventPosition { version: record.version, offset: record.offset }),
        at_ms: record.at.unwrap_or_else(clock).0,
        r#type: record.kind.to_owned(),
        action: record.action.to_owned(),
        name: record.name,
        severity: severity_to_wire(record.severity).into(),
        summary: record.summary,
        cause: record.cause,
        user: record.user,
        attributes: record.attributes.into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
    }
}
