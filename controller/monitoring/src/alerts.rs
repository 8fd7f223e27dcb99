//! The leader's work on alerts: looks at the findings, and tells each receiver what it has not heard yet.
//!
//! A message is recorded after its receiver has accepted it. So none is lost with a leader, and one is repeated only if
//! the leader dies between the two.

mod endpoint;
mod mail;
mod message;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller_base::clock::clock;
use controller_core::alerts::Timers;
use controller_core::object::alert::{Alert, AlertChange, Receiver, ReceiverKind};
use controller_core::{Command, health};
use parking_lot::Mutex;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

use self::endpoint::SendError;
use crate::{Context, status};

pub(crate) use self::endpoint::Endpoint;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const FIRST_RETRY: Duration = Duration::from_secs(1);
const MAX_RETRY: Duration = Duration::from_secs(60);
/// Alertmanager forgets an alert that is not repeated.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);

/// Why the last request to a receiver failed, by its name.
pub type ReceiverErrors = Arc<Mutex<BTreeMap<String, String>>>;

/// Runs for as long as it is polled.
pub(crate) async fn run(context: Context) {
    let mut status = context.store.status_changes();
    while status.wait_for(|status| status.leading).await.is_ok() {
        tokio::select! {
            () = lead(&context) => {}
            _ = status.wait_for(|status| !status.leading) => {}
        }
        context.receiver_errors.lock().clear();
    }
}

async fn lead(context: &Context) {
    let started = Instant::now();
    let mut timers = Timers::default();
    // One task for each receiver, so that a slow one delays no other. Dropping the set ends them.
    let mut tasks = JoinSet::new();
    let mut senders: BTreeMap<String, AbortHandle> = BTreeMap::new();
    loop {
        let state = context.store.state();
        while tasks.try_join_next().is_some() {}
        senders.retain(|_, sender| !sender.is_finished());
        for name in state.alerting().receivers.keys() {
            senders.entry(name.clone()).or_insert_with(|| tasks.spawn(serve(context.clone(), name.clone())));
        }
        let findings = health::findings(&state, &status::observe(context, &state), clock());
        if let Some(command) = timers.step(&state, &findings, started.elapsed(), clock())
            && let Err(error) = context.store.propose_checked(command).await
        {
            tracing::warn!(%error, "cannot record alerts");
        }
        let pause = CHECK_INTERVAL.min(state.alerting().delay());
        drop(state);
        sleep(pause).await;
    }
}

/// Keeps one receiver informed, until it is removed.
async fn serve(context: Context, name: String) {
    let mut pause = FIRST_RETRY;
    let mut refreshed_at: Option<Instant> = None;
    while let Some(receiver) = context.store.state().alerting().receivers.get(&name).cloned() {
        let interval = match receiver.kind {
            ReceiverKind::Heartbeat => Duration::from_secs(receiver.interval_seconds.into()),
            _ => REFRESH_INTERVAL,
        };
        let mut outcome = send_news(&context, &receiver).await;
        if outcome.is_ok() && refreshed_at.is_none_or(|at| at.elapsed() >= interval) {
            outcome = refresh(&context, &receiver).await;
            refreshed_at = outcome.is_ok().then(Instant::now);
        }
        match outcome {
            Ok(()) => {
                context.receiver_errors.lock().remove(&name);
                pause = FIRST_RETRY;
            }
            Err(error) => {
                tracing::warn!(receiver = name, %error, "cannot reach a receiver of alerts; trying again");
                context.receiver_errors.lock().insert(name.clone(), error.to_string());
                pause = (2 * pause).min(MAX_RETRY).min(interval);
                if let SendError::RateLimited(_, asked) = error {
                    pause = pause.max(asked);
                }
            }
        }
        sleep(pause).await;
    }
    context.receiver_errors.lock().remove(&name);
}

async fn send_news(context: &Context, receiver: &Receiver) -> Result<(), SendError> {
    let state = context.store.state();
    let mut outcome = Ok(());
    for alerts in state.alerting().unsent(receiver, clock()).chunks(message::max_alerts(receiver.kind)) {
        // A leader that has been replaced, and does not know yet, must not send what its successor sends too.
        if !state.records_alerts() || !context.store.read().await {
            break;
        }
        match send(context, receiver, alerts).await {
            Ok(()) => {
                let sent = Command::ChangeAlerts { change: AlertChange::sent(receiver, alerts), at: clock() };
                while context.store.propose_checked(sent.clone()).await.is_err() {
                    sleep(FIRST_RETRY).await;
                }
            }
            // The others need not wait for a message that may never be accepted.
            Err(error) if error.is_about_message() => outcome = Err(error),
            Err(error) => return Err(error),
        }
    }
    outcome
}

/// The requests that are made when there is no news.
async fn refresh(context: &Context, receiver: &Receiver) -> Result<(), SendError> {
    let state = context.store.state();
    let known: Vec<&Alert> =
        state.alerting().firing().filter(|alert| alert.receivers.contains(&receiver.name)).collect();
    match receiver.kind {
        ReceiverKind::Heartbeat if context.store.read().await => send(context, receiver, &[]).await,
        ReceiverKind::Alertmanager if !known.is_empty() => send(context, receiver, &known).await,
        _ => Ok(()),
    }
}

/// Sends a message that says that it is a test.
pub(crate) async fn test(context: &Context, receiver: &Receiver) -> Result<(), String> {
    send(context, receiver, &[&message::example(clock())]).await.map_err(|error| error.to_string())
}

async fn send(context: &Context, receiver: &Receiver, alerts: &[&Alert]) -> Result<(), SendError> {
    let endpoint = Endpoint::open(&context.ca, receiver).ok_or(SendError::Sealed)?;
    let origin = message::Origin::of(&context.store.state(), context.ca.cluster_id(), receiver);
    let message = message::of(receiver.kind, &endpoint.template, &origin, alerts, clock());
    endpoint.send(message.map_err(SendError::Template)?).await
}
