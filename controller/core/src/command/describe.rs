//! What can be said of any command: its kind and its time.

use super::Command;
use crate::{object::routing::RoutingChange, time::Timestamp};

impl Command {
    /// What kind of command it is, in one word, as the log has it.
    #[must_use]
    pub fn kind(&self) -> String {
        let shown = format!("{self:?}");
        shown.chars().take_while(char::is_ascii_alphanumeric).collect()
    }

    /// When it was proposed, for the commands that users and the leader propose with a time.
    #[must_use]
    pub fn time(&self) -> Option<Timestamp> {
        match self {
            Self::Plan(plan) => Some(plan.at),
            Self::ChangeFollow(change) => Some(change.at),
            Self::By { at, .. }
            | Self::AdmitController { at, .. }
            | Self::AdmitNode { at, .. }
            | Self::ChangeAlerts { at, .. }
            | Self::ChangeRecovery { at, .. }
            | Self::ChangeRegistry { at, .. }
            | Self::ChangeStack { at, .. }
            | Self::ChangeVolume { at, .. }
            | Self::CreateNetwork { at, .. }
            | Self::DescribeController { at, .. }
            | Self::EndCanary { at, .. }
            | Self::ScaleService { at, .. }
            | Self::RegisterNode { at, .. }
            | Self::RemoveNode { at, .. }
            | Self::RemoveService { at, .. }
            | Self::ReportTasks { at, .. }
            | Self::Routing(RoutingChange::Edits { at, .. }) => Some(*at),
            _ => None,
        }
    }
}
