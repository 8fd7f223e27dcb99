//! The generation of each command. No match here has a default, so a new command does not compile until it is listed.
#![deny(clippy::wildcard_enum_match_arm)]

use super::protection::ProtectionChange;
use super::recovery::RecoveryChange;
use super::{Command, VolumeChange};
use crate::generation::{self, COMPOSE};
use crate::object::alert::AlertChange;
use crate::object::{StackStep, git, registry};
use crate::spec::network::INGRESS_OPTION;

impl Command {
    /// The first generation that understands this command.
    #[must_use]
    pub fn generation(&self) -> u32 {
        match self {
            Self::By { command, .. } => command.generation(),
            Self::LockKeys { .. } | Self::ReplaceRoot { .. } | Self::RetireRoot { .. } => 1,
            Self::ChangeAlerts { change, .. } if change.needs_teams() => generation::TEAMS,
            // The leader asks `State::records_alerts` instead.
            Self::ChangeAlerts { change: AlertChange::Update { .. } | AlertChange::Sent { .. }, .. } => 0,
            Self::ChangeAlerts {
                change:
                    AlertChange::SetReceiver { .. }
                    | AlertChange::RemoveReceiver { .. }
                    | AlertChange::Silence { .. }
                    | AlertChange::Unsilence { .. }
                    | AlertChange::SetDelay { .. },
                ..
            } => 9,
            // Only for a service whose policy all controllers have accepted. One that is joining must not delay a wake-up.
            Self::ScaleService { .. } => 0,
            // The leader asks `State::is_upgraded_to` instead.
            Self::DrainReplicas { .. } => 0,
            Self::ChangeRegistry { change, .. } => change.generation(),
            Self::ChangeTrust { change, .. } => change.generation(),
            Self::FollowTag { .. } => generation::REGISTRY,
            Self::ChangeUnderlay(
                crate::object::underlay::Change::Set { .. } | crate::object::underlay::Change::FinishSwitch,
            ) => generation::UNDERLAY,
            Self::ChangeAccess(_) => generation::TEAMS,
            Self::ChangeFollow(change) if change.step.is_about_left_data() => generation::RECOVERY,
            Self::ChangeFollow(change) if matches!(change.step, git::Step::Redeploy { .. }) => {
                generation::VARIABLES
            }
            Self::ChangeVariables(_) => generation::VARIABLES,
            Self::ChangePreview(_) | Self::ChangeFollow(_) => generation::GIT,
            Self::ChangeStartCheck(_) => generation::RECOVERY,
            Self::EndCanary { .. } => 10,
            Self::ChangeProtection { change, .. } => change.generation(),
            Self::ChangeRecovery { change, .. } => change.generation(),
            Self::ChangeVolume { change, .. } => change.generation(),
            Self::SetFloatingAddresses { .. } => 7,
            Self::MoveTasks { .. } => 2,
            Self::RestoreService { .. } | Self::RemoveIngress { .. } => 7,
            Self::CreateNetwork { spec, .. } if spec.options.contains_key(INGRESS_OPTION) => 7,
            Self::UpdateSwarm { .. }
            | Self::PromoteNode { .. }
            | Self::DemoteNode { .. }
            | Self::CreateControllerToken { .. } => 7,
            Self::RegisterNode { description, .. } => description.generation(),
            Self::CreateService { spec, .. } | Self::UpdateService { spec, .. } => spec.generation(),
            Self::CreateUser { user } | Self::UpdateUser { user } => user.generation(),
            Self::ChangeStack { step, commands, .. } => {
                commands.iter().map(Self::generation).fold(step.generation(), u32::max)
            }
            Self::SetStrictDefaults { .. } | Self::LocateVolumes { .. } | Self::ForgetVolume { .. } => 6,
            Self::Routing(change) => change.generation(),
            Self::SetAbsence { .. } => 4,
            Self::CreateFile { file } if file.is_template() => 3,
            Self::UpdateFile { value: Some(value), .. } if value.is_template => 3,
            Self::Bootstrap { .. }
            | Self::CreateToken { .. }
            | Self::AdmitController { .. }
            | Self::DescribeController { .. }
            | Self::StandController { .. }
            | Self::RemoveController { .. }
            | Self::AdmitNode { .. }
            | Self::UpdateNode { .. }
            | Self::RemoveNode { .. }
            | Self::SetLostAfter { .. }
            | Self::RollBackService { .. }
            | Self::RemoveService { .. }
            | Self::CreateNetwork { .. }
            | Self::RemoveNetwork { .. }
            | Self::AttachContainer { .. }
            | Self::DetachContainers { .. }
            | Self::CreateFile { .. }
            | Self::UpdateFile { .. }
            | Self::RemoveFile { .. }
            | Self::RemoveUser { .. }
            | Self::Note { .. }
            | Self::Plan { .. }
            | Self::ReportTasks { .. } => 0,
        }
    }
}

impl registry::Change {
    fn generation(&self) -> u32 {
        match self {
            Self::Configure { .. } | Self::CreateToken { .. } | Self::RevokeToken { .. } => {
                generation::REGISTRY
            }
            // All controllers have accepted the settings by then. One that is joining must not stop pushes.
            Self::Edit { .. } | Self::Copies { .. } => 0,
        }
    }
}

impl crate::object::trust::Change {
    fn generation(&self) -> u32 {
        match self {
            Self::SetRule(rule) if rule.signers().iter().any(|signer| !signer.predicate().is_empty()) => {
                COMPOSE
            }
            Self::SetRule { .. } | Self::RemoveRule { .. } | Self::SetRoot { .. } => generation::REGISTRY,
            // All controllers have accepted the rule by then.
            Self::Verified(..) => 0,
        }
    }
}

impl ProtectionChange {
    fn generation(&self) -> u32 {
        match self {
            Self::SetPolicy(_) => generation::PROTECTION,
            // The leader asks `State::records(LASTING_RECORDS)` instead.
            Self::Acts { .. } => 0,
            Self::StartOver { .. } => generation::LASTING_RECORDS,
            // They change nothing, and so are not proposed, until `State::records` that generation.
            Self::LearnBackups | Self::Repository { .. } | Self::CorrectFutureTimes | Self::Listed { .. } => {
                0
            }
            // The leader asks `State::records_disks` instead.
            Self::FoundAt { .. }
            | Self::Inventory { .. }
            | Self::Trash { .. }
            | Self::BackedUp { .. }
            | Self::ImagesRestored { .. }
            | Self::RecoveryFailed { .. } => 0,
        }
    }
}

impl RecoveryChange {
    fn generation(&self) -> u32 {
        match self {
            Self::ReplaceNode { .. } => generation::RECOVERY,
            // The leader asks `State::records(RECOVERY)` instead: a controller that is joining must not delay a recovery.
            Self::Begin(_)
            | Self::GiveUpNodes
            | Self::ExpectNode { .. }
            | Self::ReadmitNode { .. }
            | Self::SetRivals(_)
            | Self::RestoreVolume { .. }
            | Self::FoundBackup { .. }
            | Self::FailOverVolume { .. }
            | Self::EmptyVolume { .. }
            | Self::Complete
            | Self::TakeOver
            | Self::ResumeStack { .. } => 0,
        }
    }
}

impl VolumeChange {
    fn generation(&self) -> u32 {
        match self {
            Self::Replace { .. } | Self::Purge { .. } => generation::PROTECTION,
            Self::ResumeClusterRetention => generation::COUNTED_PAUSES,
            Self::Create { .. }
            | Self::Relocate { .. }
            | Self::Configure { .. }
            | Self::PlaceCopies { .. }
            | Self::CheckEmpty { .. }
            | Self::StartMove { .. }
            | Self::FinishMove { .. }
            | Self::InterruptMove { .. }
            | Self::AbortMove { .. }
            | Self::ClearMoveFailure { .. }
            | Self::Fence { .. }
            | Self::Unfence { .. }
            | Self::FailOver { .. }
            | Self::Identify { .. }
            | Self::Own { .. }
            | Self::Follow { .. }
            | Self::ResumeRetention { .. }
            | Self::Remove { .. }
            | Self::Report { .. } => 8,
        }
    }
}

impl StackStep {
    /// The first generation that keeps all of it.
    fn generation(&self) -> u32 {
        match self {
            Self::Begin { revision, .. } => {
                revision.content.services.iter().map(|service| service.spec.generation()).fold(5, u32::max)
            }
            Self::Advance { .. } | Self::Undo { .. } | Self::Fail { .. } | Self::Finish { .. } => 5,
            // The leader asks `State::records(VARIABLES)` instead: a controller that is joining must not fail a deploy.
            Self::Redeploy { .. } => 0,
        }
    }
}
