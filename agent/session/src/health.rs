//! Tells the leader which paths work and what this agent could not set up, whenever that changes.

use std::time::Duration;

use agent_engine::problems;
use agent_overlay::fabric::Fabric;
use proto::v1::session_request::Message as Up;
use proto::v1::{NodeHealth, NodeProblem, SessionRequest};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// Other round trips are no news, and wait for this.
const REFRESH: Duration = Duration::from_secs(60);
/// Changes within this time are reported together.
const MERGE: Duration = Duration::from_millis(50);
const MAX_PROBLEMS: usize = 32;

/// Runs until the session ends.
pub(crate) async fn report(fabric: Fabric, up: mpsc::Sender<SessionRequest>) {
    let mut connectivity = fabric.connectivity();
    let mut problems = problems::watch();
    let mut told: Option<(NodeHealth, Instant)> = None;
    loop {
        let mut health = fabric.health(&connectivity.borrow_and_update());
        let problem = |(subject, summary): (&str, &str)| NodeProblem {
            subject: subject.to_owned(),
            summary: summary.to_owned(),
        };
        health.problems = problems.borrow_and_update().iter().take(MAX_PROBLEMS).map(problem).collect();
        let mut essence = health.clone();
        essence.paths.iter_mut().for_each(|path| path.round_trip_us = 0);
        if told.as_ref().is_none_or(|(before, at)| *before != essence || at.elapsed() >= REFRESH) {
            told = Some((essence, Instant::now()));
            if up.send(SessionRequest { message: Some(Up::Health(health)) }).await.is_err() {
                return;
            }
        }
        sleep(MERGE).await;
        tokio::select! {
            Ok(()) = connectivity.changed() => {}
            Ok(()) = problems.changed() => {}
            () = sleep(REFRESH) => {}
        }
    }
}
