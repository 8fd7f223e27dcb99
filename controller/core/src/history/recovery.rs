//! The events of a recovery, and of the replacement of a host.

use data_gate::Policy;

use super::Record;
use crate::command::Command;
use crate::command::recovery::RecoveryChange;
use crate::state::State;

pub(super) fn record(state: &State, command: &Command) -> Option<Record> {
    let Command::ChangeRecovery { change, .. } = command else { return None };
    let of_cluster = |action, summary: &str| Record {
        summary: summary.to_owned(),
        ..Record::new("cluster", "", action, "")
    };
    let lost_host = "its host was given up";

    Some(match &**change {
        RecoveryChange::ReplaceNode { name } => Record::new("node", name, "replace", "is to be replaced"),
        RecoveryChange::GiveUpNodes => of_cluster("replace", "new hosts take over from the old nodes")
            .because(Policy::HostGivenUp.describe().when),
        RecoveryChange::ReadmitNode { id, .. } => Record::new(
            "node",
            &state.node(id)?.name,
            "return",
            "is back, although the cluster went on without it",
        ),
        RecoveryChange::RestoreVolume { replacement, .. } => {
            Record::new("volume", &replacement.volume.name, "restore", "comes back from its backup")
                .warning(lost_host)
        }
        RecoveryChange::EmptyVolume { name } => {
            Record::new("volume", name, "restore", "starts empty, since it has no backups").warning(lost_host)
        }
        RecoveryChange::Complete => of_cluster("recover", "the recovery is complete"),
        RecoveryChange::TakeOver => {
            of_cluster("take-over", "the rehearsal has ended, and this cluster is the real one")
        }
        _ => return None,
    })
}
