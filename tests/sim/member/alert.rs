//! What the leader does about alerts, with one receiver that is unreachable half of the time.

use std::time::Duration;

use controller_core::finding::Observed;
use controller_core::object::alert::{AlertChange, Receiver, ReceiverKind, Severity};
use controller_core::{Command, Sealed, Timestamp, health};

use super::Purpose;
use super::group::LOOK;
use crate::queue::SECOND;
use crate::world::{Broken, World};

/// What an administrator sets when the cluster is founded.
pub(crate) fn settings(at: Timestamp) -> [Command; 2] {
    let receiver = Receiver {
        name: "pager".to_owned(),
        kind: ReceiverKind::Webhook,
        host: String::new(),
        endpoint: Sealed("".into()),
        min_severity: Severity::Warning,
        interval_seconds: 0,
        stacks: Vec::new(),
        cluster_name: String::new(),
    };
    [AlertChange::SetDelay(2), AlertChange::SetReceiver(receiver)]
        .map(|change| Command::ChangeAlerts { change, at })
}

impl World {
    /// Once a second the leader looks at the findings, and sends what is due.
    pub(crate) fn look_at_alerts(&mut self, member: usize) -> Result<(), Broken> {
        let at = self.clock(member);
        let process = self.members[member].process.as_mut();
        let Some(process) = process.filter(|process| process.standing.leading && self.now % SECOND < LOOK)
        else {
            return Ok(());
        };
        if process.proposals.values().any(|(purpose, _)| matches!(purpose, Purpose::Alerts)) {
            return Ok(());
        }
        // Proposals are refused during a handover. The real leader then repeats the record, not the message.
        if let Some(sent) = process.unrecorded_message.clone() {
            return self.propose(member, &sent, Purpose::Alerts);
        }
        let findings = health::findings(&process.state, &Observed::default(), at);
        let uptime = Duration::from_micros(self.now);
        let mut commands = Vec::from_iter(process.alert_timers.step(&process.state, &findings, uptime, at));
        let alerting = process.state.alerting();
        let is_reachable = self.now % (10 * SECOND) < 5 * SECOND;
        // The real leader confirms its leadership by a read.
        let is_confirmed = process.applied == self.judge.entries();
        for receiver in alerting.receivers.values().filter(|_| is_reachable && is_confirmed) {
            let unsent = alerting.unsent(receiver, at);
            unsent.iter().try_for_each(|alert| self.judge.messages.receive(alert, process.standing.term))?;
            if !unsent.is_empty() {
                self.judge.stacks.count("messages about alerts");
                let sent = Command::ChangeAlerts { change: AlertChange::sent(receiver, &unsent), at };
                process.unrecorded_message = Some(sent.clone());
                commands.push(sent);
            }
        }
        commands.iter().try_for_each(|command| self.propose(member, command, Purpose::Alerts))
    }
}
