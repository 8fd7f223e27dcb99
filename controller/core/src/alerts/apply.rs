//! Receivers, silences, and alerts that fire, resolve and are sent. Repeating a change of the leader does nothing.

use std::sync::Arc;

use crate::{
    alerts::MAX_FIRING,
    event::Event,
    object::alert::{Alert, AlertChange, Alerting, Finding, ReceiverKind},
    refusal::Refusal,
    spec::SpecError,
    state::State,
    time::Timestamp,
};

const MAX_RECEIVERS: usize = 32;
const MAX_SILENCES: usize = 1000;
/// With those that have ended and wait for a receiver that does not answer; the oldest of these go first.
const MAX_ALERTS: usize = 2 * MAX_FIRING;

pub(crate) fn change(state: &mut State, change: &AlertChange, at: Timestamp) -> Result<Vec<Event>, Refusal> {
    let mut alerting = Alerting::clone(&state.alerting);
    alerting.silences.retain(|_, silence| at < silence.until);
    match change {
        AlertChange::SetReceiver(receiver) => {
            alerting.receivers.insert(receiver.name.clone(), receiver.clone());
            check_count("receivers", alerting.receivers.len(), MAX_RECEIVERS)?;
        }
        AlertChange::RemoveReceiver(name) => {
            let missing = || Refusal::NotFound { object: format!("receiver {name}") };
            alerting.receivers.remove(name).ok_or_else(missing)?;
        }
        AlertChange::Silence(silence) => {
            alerting.last_silence += 1;
            alerting.silences.insert(alerting.last_silence, silence.clone());
            check_count("silences", alerting.silences.len(), MAX_SILENCES)?;
        }
        AlertChange::Unsilence(id) => {
            alerting
                .silences
                .remove(id)
                .ok_or_else(|| Refusal::NotFound { object: format!("silence {id}") })?;
        }
        AlertChange::SetDelay(seconds) => alerting.delay_seconds = Some(*seconds),
        AlertChange::Update { fired, resolved } => {
            for alert in alerting.alerts.iter_mut().filter(|alert| resolved.contains(&alert.id)) {
                resolve(&state.alerting, alert, at);
            }
            fired.iter().for_each(|finding| fire(&mut alerting, finding, at));
        }
        AlertChange::Sent { receiver, fired, resolved } => {
            for alert in &mut alerting.alerts {
                if fired.contains(&alert.id) && alert.resolved_at.is_none() {
                    alert.receivers.insert(receiver.clone());
                } else if resolved.contains(&alert.id) {
                    alert.receivers.remove(receiver);
                }
            }
        }
    }
    prune(&mut alerting);
    state.begin();
    state.alerting = Arc::new(alerting);
    Ok(vec![Event::AlertsChanged])
}

fn check_count(field: &str, count: usize, max: usize) -> Result<(), Refusal> {
    if count <= max {
        return Ok(());
    }
    let rule = format!("a cluster can have at most {max}; remove one first");
    Err(Refusal::Invalid(SpecError { field: field.to_owned(), rule }))
}

fn fire(alerting: &mut Alerting, finding: &Finding, at: Timestamp) {
    let is_same = |alert: &&mut Alert| {
        alert.resolved_at.is_none()
            && alert.finding.object == finding.object
            && alert.finding.key() == finding.key()
    };
    match alerting.alerts.iter_mut().find(is_same) {
        Some(alert) => alert.finding = Finding { since: alert.finding.since, ..finding.clone() },
        None => {
            alerting.last_alert += 1;
            let id = alerting.last_alert;
            alerting.alerts.push(Alert { id, finding: finding.clone(), fired_at: at, ..Alert::default() });
        }
    }
}

/// A receiver that could not be reached while the alert fired still hears of its end.
fn resolve(alerting: &Alerting, alert: &mut Alert, at: Timestamp) {
    if alert.resolved_at.is_none() {
        alert.resolved_at = Some(at);
        let concerned = alerting.receivers.values().filter(|one| alerting.concerns(one, &alert.finding, at));
        alert.receivers.extend(concerned.map(|receiver| receiver.name.clone()));
    }
}

fn prune(alerting: &mut Alerting) {
    let Alerting { alerts, receivers, .. } = alerting;
    let mut surplus = alerts.len().saturating_sub(MAX_ALERTS);
    alerts.retain_mut(|alert| {
        alert
            .receivers
            .retain(|name| receivers.get(name).is_some_and(|one| one.kind != ReceiverKind::Heartbeat));
        let is_done = alert.resolved_at.is_some() && (alert.receivers.is_empty() || surplus > 0);
        surplus = surplus.saturating_sub(is_done.into());
        !is_done
    });
}
