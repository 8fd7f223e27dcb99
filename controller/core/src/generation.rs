//! What a controller understands. While a cluster is upgraded, controllers of two versions follow one log, and one that
//! meets a command it does not know has to stop. So each says which generation of commands it knows, and nothing newer
//! is written before all of them do.
#![deny(clippy::wildcard_enum_match_arm)]

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    command::{Command, VolumeChange, protection::ProtectionChange},
    object::{Controller, INGRESS_OPTION, NodeDescription, StackStep, alert::AlertChange},
    protection, registry,
    state::State,
    trust, underlay,
};

/// What this version knows. Whoever adds a command, or a field to one that an earlier version must not lose, raises it
/// and names the command below.
pub const GENERATION: u32 = 15;

/// The first generation that knows colocation, hooks, Compose's names, the runs of jobs, and draining before scaling down.
pub const COMPOSE: u32 = 14;

/// The program of one controller; the default is one that has not said it yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// As people call it: 0.1.0.
    pub version: String,
    /// The newest [`Command::generation`] that it understands.
    pub generation: u32,
}

impl Release {
    /// This program.
    #[must_use]
    pub fn own() -> Self {
        Self { version: env!("CARGO_PKG_VERSION").to_owned(), generation: GENERATION }
    }
}

impl Command {
    /// The first generation that understands this command. There is no default, so a new command does not compile
    /// until it is listed.
    #[must_use]
    pub fn generation(&self) -> u32 {
        match self {
            Self::By { command, .. } => command.generation(),
            Self::LockKeys { .. } | Self::ReplaceRoot { .. } | Self::RetireRoot { .. } => 1,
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
            Self::FollowTag { .. } => registry::GENERATION,
            Self::ChangeUnderlay(underlay::Change::Set { .. } | underlay::Change::FinishSwitch) => {
                underlay::GENERATION
            }
            Self::EndCanary { .. } => 10,
            Self::ChangeProtection { change, .. } => change.generation(),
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
                registry::GENERATION
            }
            // All controllers have accepted the settings by then. One that is joining must not stop pushes.
            Self::Edit { .. } | Self::Copies { .. } => 0,
        }
    }
}

impl trust::Change {
    fn generation(&self) -> u32 {
        match self {
            Self::SetRule(rule) if rule.signers().iter().any(|signer| !signer.predicate().is_empty()) => {
                COMPOSE
            }
            Self::SetRule { .. } | Self::RemoveRule { .. } | Self::SetRoot { .. } => registry::GENERATION,
            // All controllers have accepted the rule by then.
            Self::Verified(..) => 0,
        }
    }
}

impl ProtectionChange {
    fn generation(&self) -> u32 {
        match self {
            Self::SetPolicy(_) => protection::GENERATION,
            // The leader asks `State::records_disks` instead.
            Self::Restored { .. }
            | Self::RestoredOnNewHosts { .. }
            | Self::FoundAt { .. }
            | Self::Inventory { .. }
            | Self::Trash { .. }
            | Self::BackedUp { .. }
            | Self::ImagesRestored { .. }
            | Self::RecoveryFailed { .. } => 0,
        }
    }
}

impl VolumeChange {
    fn generation(&self) -> u32 {
        match self {
            Self::Replace { .. } | Self::Purge { .. } => protection::GENERATION,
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
        }
    }
}

impl NodeDescription {
    /// The first generation that keeps all of it.
    #[must_use]
    pub fn generation(&self) -> u32 {
        match (self.disk_percent, self.clock_ahead_minutes, self.generic.is_empty()) {
            _ if self.clone().kept_since(COMPOSE) != *self => underlay::GENERATION,
            _ if self.lacks_btrfs => protection::GENERATION,
            _ if self.runs_32_bit => 11,
            _ if self.max_tasks != 0 => 10,
            _ if self.agent_generation != 0 => 6,
            (0, 0, true) => 0,
            (0, 0, false) => 2,
            _ => 4,
        }
    }

    /// Without what a controller of an earlier generation would lose.
    #[must_use]
    pub fn kept_since(mut self, generation: u32) -> Self {
        if generation < underlay::GENERATION {
            self.cannot_copy_volumes = false;
            self.cannot_back_up = false;
            self.public_address = None;
            self.is_outbound_only = false;
            self.host_id.clear();
        }
        self.lacks_btrfs &= generation >= protection::GENERATION;
        self.runs_32_bit &= generation >= 11;
        if generation < 10 {
            self.max_tasks = 0;
        }
        if generation < 6 {
            self.agent_generation = 0;
        }
        if generation < 4 {
            (self.disk_percent, self.clock_ahead_minutes) = (0, 0);
        }
        if generation < 2 {
            self.generic.clear();
        }
        self
    }
}

impl State {
    /// What all controllers know by now.
    #[must_use]
    pub fn generation(&self) -> u32 {
        self.controllers().map(|controller| controller.release.generation).min().unwrap_or(GENERATION)
    }

    /// Whether the leader's plans and the agents' reports may speak of volumes. A controller that is joining and has not
    /// said its generation yet does not stop that: what agents report meanwhile would be lost.
    #[must_use]
    pub fn records_volumes(&self) -> bool {
        self.records(6)
    }

    /// The same for the ports of tasks that routes lead to.
    #[must_use]
    pub fn records_route_ports(&self) -> bool {
        self.records(7)
    }

    /// The same for cluster volumes.
    #[must_use]
    pub fn records_cluster_volumes(&self) -> bool {
        self.records(8)
    }

    /// The same for the IDs and owners of all volumes, and for what nodes say of their disks.
    #[must_use]
    pub fn records_disks(&self) -> bool {
        self.records(protection::GENERATION)
    }

    /// The same for alerts.
    #[must_use]
    pub fn records_alerts(&self) -> bool {
        self.records(9)
    }

    /// Whether no controller has said that it is older than `generation`.
    #[must_use]
    pub fn records(&self, generation: u32) -> bool {
        self.controllers().all(|controller| !(1..generation).contains(&controller.release.generation))
    }

    /// The same, and the agents of all nodes that are up know it too.
    #[must_use]
    pub fn is_upgraded_to(&self, generation: u32) -> bool {
        self.records(generation)
            && self.nodes().all(|node| !node.is_ready() || node.description.agent_generation >= generation)
    }

    /// A controller that does not know this generation, or has not said so yet.
    #[must_use]
    pub fn behind(&self, generation: u32) -> Option<&Arc<Controller>> {
        self.controllers().find(|controller| controller.release.generation < generation)
    }
}
