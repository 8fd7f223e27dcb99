//! A service: its specification, the revision its tasks get, and how far its last update is.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{
    ids::ServiceId,
    object::{Login, NetworkAddress, Sealed, TaskSpec},
    spec::{self, Order, ServiceNetwork, ServiceSpec, UpdatePolicy},
    time::Timestamp,
};

/// Where the last update of a service is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateState {
    /// There was none.
    #[default]
    None,
    /// Tasks are being replaced.
    Updating,
    /// Every task is of the new revision and has been monitored.
    Completed,
    /// It stopped because a task failed; the message says which.
    Paused,
    /// Tasks are being replaced by the revision that ran before.
    RollingBack,
    /// Every task is of the revision that ran before.
    RolledBack,
}

impl UpdateState {
    /// Whether tasks are being replaced.
    #[must_use]
    pub fn is_active(self) -> bool {
        matches!(self, Self::Updating | Self::RollingBack)
    }
}

/// Progress of the last update.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpdateStatus {
    /// Where it is.
    pub state: UpdateState,
    /// Why it was paused or rolled back.
    pub message: String,
    /// When this update, or its rollback, began.
    pub started_at: Timestamp,
    /// The version of the State it began in; tasks made since then belong to it.
    pub started_in: u64,
    /// When it ended, well or not.
    pub completed_at: Option<Timestamp>,
    /// Until the update is promoted or rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<CanaryStatus>,
}

/// The stage of an update in which only the first slots get the new revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CanaryStatus {
    /// Slots 1 to this.
    pub slots: u32,
    /// Whether their new tasks have started and been monitored.
    pub is_ready: bool,
}

/// The most revisions that are kept beside the current one.
pub const HISTORY: usize = 10;

/// What tasks of a service ran before its current revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revision {
    /// Its number, which its tasks carry.
    pub spec_version: u64,
    /// When it became the wanted one.
    #[serde(default)]
    pub since: Timestamp,
    /// What its tasks run.
    pub template: Arc<TaskSpec>,
    /// The networks they are on, as they were asked for.
    #[serde(default)]
    pub networks: Vec<ServiceNetwork>,
    /// Whether an update to it failed: nobody means it by "the one before".
    #[serde(default)]
    pub failed: bool,
    /// See [`ServiceSpec::docker_spec`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub docker_spec: Option<Arc<str>>,
}

/// What a service was before its last change, which Docker's API shows and rolls back to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviousSpec {
    /// The whole specification.
    pub spec: ServiceSpec,
    /// What its image was resolved to.
    pub digest: Option<String>,
}

impl Revision {
    /// Makes a specification ask for this again.
    pub fn restore(&self, spec: &mut ServiceSpec) {
        spec.container = self.template.container.clone();
        spec.ports.clone_from(&self.template.ports);
        spec.options = self.template.options.clone();
        spec.force = self.template.force;
        spec.networks.clone_from(&self.networks);
        spec.docker_spec.clone_from(&self.docker_spec);
    }
}

/// A service of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// Its id.
    pub id: ServiceId,
    /// Grows with every write; an update states the version it read.
    pub version: u64,
    /// What was asked for. After a rollback, container and ports are those of the previous revision.
    pub spec: ServiceSpec,
    /// The revision new tasks get: the service's version when it was stated.
    pub spec_version: u64,
    /// Since when.
    #[serde(default)]
    pub revised_at: Timestamp,
    /// Of a job with a schedule, when it runs next, once a leader has worked that out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_run: Option<Timestamp>,
    /// Whether the current revision waits for that time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits: bool,
    /// Whether the last run of a scheduled job is over. Nothing starts before the next one then, not even on a new node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_ended: bool,
    /// Whether the last run that has ended was stopped at its time limit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub run_timed_out: bool,
    /// What new tasks run: container and ports of `spec`, shared by all of them.
    pub template: Arc<TaskSpec>,
    /// Where a failing update returns to; kept, with its ports, until the update has completed. Of a scheduled
    /// job that was changed during a run, what that run began with.
    pub previous: Option<Revision>,
    /// What was wanted before, the latest last: at most [`HISTORY`].
    #[serde(default)]
    pub history: Vec<Revision>,
    /// Only of a service that is managed through Docker's API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous_spec: Option<Arc<PreviousSpec>>,
    /// The last update.
    pub update: UpdateStatus,
    /// Credentials by registry: of the current image, and of the one it may return to.
    #[serde(default)]
    pub logins: BTreeMap<String, Sealed>,
    /// Its virtual ones on each network that a task of it may be on; none if its name leads to those of its tasks.
    #[serde(default)]
    pub addresses: Vec<NetworkAddress>,
    /// W3C trace context of the last write by a person.
    pub trace: Option<Arc<str>>,
    /// When it was created.
    pub created_at: Timestamp,
    /// When it was last written.
    pub updated_at: Timestamp,
}

impl Service {
    /// The earlier revision with this number; without a number, the latest one whose update did not fail.
    #[must_use]
    pub fn rollback_target(&self, to: Option<u64>) -> Option<&Revision> {
        self.history.iter().rev().find(|known| to.map_or(!known.failed, |to| known.spec_version == to))
    }

    /// The current revision, as it will be remembered. An update pauses only when it fails.
    #[must_use]
    pub fn revision(&self) -> Revision {
        Revision {
            spec_version: self.spec_version,
            since: self.revised_at,
            template: Arc::clone(&self.template),
            networks: self.spec.networks.clone(),
            failed: self.update.state == UpdateState::Paused,
            docker_spec: self.spec.docker_spec.clone(),
        }
    }

    /// Remembers the current specification before it changes to `next`.
    pub(crate) fn remember_spec(&mut self, next: &ServiceSpec) {
        let is_kept = self.spec.docker_spec.is_some() || next.docker_spec.is_some();
        self.previous_spec = is_kept.then(|| {
            Arc::new(PreviousSpec { spec: self.spec.clone(), digest: self.template.digest.clone() })
        });
    }

    /// The canary that can be promoted: not that of an update that has failed and is paused.
    #[must_use]
    pub fn active_canary(&self) -> Option<CanaryStatus> {
        self.update.canary.filter(|_| self.update.state == UpdateState::Updating)
    }

    /// Whether an update or rollback is in progress, and has not stopped at its canary.
    pub(crate) fn is_replacing_tasks(&self) -> bool {
        self.update.state.is_active() && !self.update.canary.is_some_and(|canary| canary.is_ready)
    }

    /// Whether its canary runs, and only a user moves the update on.
    #[must_use]
    pub fn awaits_promotion(&self) -> bool {
        self.active_canary().is_some_and(|canary| canary.is_ready)
            && self.spec.canary.is_some_and(|policy| policy.analysis.is_none())
    }

    /// What its canary waits for, in words.
    pub(crate) fn canary_stage(&self) -> Option<String> {
        Some(match self.active_canary()?.is_ready {
            false => "starting the canary".to_owned(),
            true if self.awaits_promotion() => {
                format!("the canary waits for: ctl service promote {}", self.spec.name)
            }
            true => "measuring the canary's error rate".to_owned(),
        })
    }

    /// The earlier revision that a slot beyond the canary, or the run of a job, keeps, also for its new tasks.
    pub(crate) fn held_back(&self, slot: u32) -> Option<&Revision> {
        self.previous
            .as_ref()
            .filter(|_| self.waits || self.update.canary.is_some_and(|canary| slot > canary.slots))
    }

    /// Of a job, the revision that its run in progress began with.
    pub(crate) fn open_run(&self) -> Option<Revision> {
        if self.waits {
            self.previous.clone()
        } else {
            (self.spec.mode.is_job() && !self.run_ended).then(|| self.revision())
        }
    }

    /// The fixed addresses that it has asked for and not got.
    pub fn missing_addresses(&self) -> impl Iterator<Item = &core::net::IpAddr> {
        let fixed = self.spec.networks.iter().flat_map(|network| &network.addresses);
        fixed.filter(|fixed| self.addresses.iter().all(|held| held.address != **fixed))
    }

    /// The revision that a slot is to run.
    #[must_use]
    pub fn spec_version_of(&self, slot: u32) -> u64 {
        self.held_back(slot).map_or(self.spec_version, |revision| revision.spec_version)
    }

    /// What a new task in a slot runs.
    pub(crate) fn template_of(&self, slot: u32) -> &Arc<TaskSpec> {
        self.held_back(slot).map_or(&self.template, |revision| &revision.template)
    }

    /// How tasks are replaced just now.
    #[must_use]
    pub fn policy(&self) -> &UpdatePolicy {
        if self.update.state == UpdateState::RollingBack { &self.spec.rollback } else { &self.spec.update }
    }

    /// Whether new tasks may run before those that they replace stop.
    #[must_use]
    pub fn starts_first(&self) -> bool {
        [self.spec.update.order, self.spec.rollback.order].contains(&Order::StartFirst)
    }

    /// The credentials that a task of this service gets its image with.
    #[must_use]
    pub fn login_for(&self, task: &TaskSpec) -> Option<&Sealed> {
        self.logins.get(spec::registry(&task.container.image))
    }

    /// What its new tasks run, and what they would return to.
    pub(crate) fn templates(&self) -> impl Iterator<Item = &TaskSpec> {
        let previous = self.previous.iter().map(|revision| revision.template.as_ref());
        std::iter::once(self.template.as_ref()).chain(previous)
    }

    /// What its tasks run, ran, or would return to.
    pub(crate) fn revisions(&self) -> impl Iterator<Item = &TaskSpec> {
        self.templates().chain(self.history.iter().map(|revision| revision.template.as_ref()))
    }

    /// The registries that its revisions need.
    pub(crate) fn registries(&self) -> impl Iterator<Item = &str> {
        self.templates().map(|template| spec::registry(&template.container.image))
    }

    /// Takes new credentials, if there are any, and forgets those that no revision needs.
    pub(crate) fn keep_logins(&mut self, new: Option<&Login>) {
        let mut logins = std::mem::take(&mut self.logins);
        if let Some(Login { registry, secret }) = new {
            logins.remove(registry);
            logins.extend(secret.clone().map(|secret| (registry.clone(), secret)));
        }
        logins.retain(|registry, _| self.registries().any(|needed| needed == registry));
        self.logins = logins;
    }
}
