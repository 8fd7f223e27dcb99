//! A stack: services, networks, secrets and configs that are deployed together, with its revisions.
//!
//! What belongs to a stack is whatever carries its name in [`STACK_LABEL`], as in Docker. The object holds the history
//! and how far the current deploy is.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub use container_spec::task::STACK_LABEL;
use serde::{Deserialize, Serialize};

use crate::{
    ids::ServiceId,
    object::{Sealed, TaskFile, git::Commit, variables},
    refusal::Refusal,
    spec::{NetworkSpec, ServiceSpec},
    time::Timestamp,
};

/// A stack of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stack {
    /// Unique; never changes.
    pub name: String,
    /// Grows with every write; a change states the version it read.
    pub version: u64,
    /// The last few, the newest last.
    pub revisions: Vec<StackRevision>,
    /// The progress of the newest revision, until it has an outcome.
    pub rollout: Option<Rollout>,
    /// The last deploy that changed nothing, until a later revision has worked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redeploy: Option<Redeploy>,
}

/// A deploy that found the stack as wanted, and so made no revision. The revert of a commit that was rolled back is one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redeploy {
    /// The number of the newest revision at that time.
    pub after: u64,
    /// What was deployed, if that is in git.
    pub commit: Option<Commit>,
    /// When it was deployed.
    pub at: Timestamp,
}

/// One deploy, rollback or removal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StackRevision {
    /// From 1 on.
    pub number: u64,
    /// The name of the user who asked for it.
    pub user: String,
    /// When it began.
    pub started_at: Timestamp,
    /// How far it is.
    pub state: StackState,
    /// Why it failed, or what it left behind.
    pub message: String,
    /// What it changes.
    pub differences: Arc<[Difference]>,
    /// Of a rollback, the revision that it returns to.
    pub restores: Option<u64>,
    /// What the stack consists of afterwards.
    pub content: Arc<StackContent>,
    /// What it deploys, if that is in git.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<Commit>,
    /// `None` if its client did not know variables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variables: Option<variables::Deployed>,
    /// The snapshot that was taken before it. Only a few revisions keep theirs. Since generation 23.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<DeploySnapshot>,
}

/// Programs and data of a stack as they were before a deploy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeploySnapshot {
    /// Each of the volumes has a snapshot of this name.
    pub name: String,
    /// Empty if the deploy should have taken a snapshot, and no volume could get one.
    pub volumes: BTreeSet<String>,
    /// The snapshot of these services' volumes is taken again between their old and their new task.
    pub renewed_by: BTreeSet<String>,
    /// An earlier deploy had failed on this data, so it is not as the last revision that worked has left it.
    pub follows_failure: bool,
    /// The stack as it ran, changes by hand included.
    pub content: Arc<StackContent>,
}

impl StackRevision {
    /// How the message of one that a user has cancelled begins.
    pub const CANCELLED_BY: &str = "cancelled by";

    /// The snapshot before this revision, if any volume has got it.
    #[must_use]
    pub fn taken_snapshot(&self) -> Option<&DeploySnapshot> {
        self.snapshot.as_ref().filter(|snapshot| !snapshot.volumes.is_empty())
    }
}

/// How far a revision is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StackState {
    /// Its services are being changed.
    #[default]
    Deploying,
    /// All of them converged.
    Deployed,
    /// It failed or was cancelled, and is being undone.
    RollingBack,
    /// The stack is as it was before.
    RolledBack,
    /// Undoing it failed too, or there was nothing to return to.
    Failed,
    /// Everything is being removed, the stack last.
    Removing,
}

/// What a stack consists of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StackContent {
    /// Each after those that it depends on.
    pub services: Vec<StackService>,
    /// Its own networks.
    pub networks: Vec<StackNetwork>,
    /// Its own secrets and configs, each in one version.
    pub files: Vec<TaskFile>,
}

/// A service of a stack, with all that is needed to create it again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StackService {
    /// With fixed versions of the stack's own secrets and configs.
    pub spec: ServiceSpec,
    /// What the name of its image stood for.
    pub digest: Option<String>,
    /// Registry credentials, and the service that they were encrypted for.
    pub login: Option<(ServiceId, Sealed)>,
    /// What is deployed before it.
    pub depends_on: Vec<Dependency>,
}

/// Another service of the stack that has to come first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Dependency {
    /// Its name.
    pub service: String,
    /// One started container is enough; otherwise the service has to converge.
    pub started_is_enough: bool,
    /// Replacing its tasks also replaces those of the service that depends on it.
    pub restart: bool,
}

/// A network as it was asked for: address ranges that are not named are chosen each time it is created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StackNetwork {
    /// Its specification.
    pub spec: NetworkSpec,
    /// Whether it has IPv4 addresses.
    pub ipv4: bool,
    /// Whether it has IPv6 addresses.
    pub ipv6: bool,
}

/// What a revision does to one object, for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// `service`, `network`, `secret` or `config`.
    pub kind: String,
    /// The object's name.
    pub name: String,
    /// What happens to it.
    pub action: Action,
    /// `replicas 2 -> 3`.
    pub details: Vec<String>,
    /// `3 tasks, one after the other`.
    pub rollout: String,
}

/// What happens to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// It is new.
    Create,
    /// It changes.
    Update,
    /// It goes.
    Remove,
    /// It is removed and created again.
    Replace,
}

/// The progress of a revision, or of undoing it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollout {
    /// The stack as it ran when the revision began, changes by hand included: where a failure returns to.
    pub before: Arc<StackContent>,
    /// Services that have yet to be created or updated.
    pub pending: BTreeSet<String>,
    /// Services that were, and when.
    pub applied: BTreeMap<String, Timestamp>,
    /// What could not be undone.
    pub problems: Vec<String>,
    /// When the last step was taken.
    pub stepped_at: Timestamp,
}

/// One step in the life of a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StackStep {
    /// Starts a revision, and the stack with its first one.
    Begin {
        /// It; its number is chosen when this is applied.
        revision: Box<StackRevision>,
        /// See [`Rollout::before`].
        before: Arc<StackContent>,
        /// The services that it changes.
        pending: BTreeSet<String>,
    },
    /// Services were created, updated or removed.
    Advance {
        /// Those that were created or updated.
        applied: Vec<String>,
        /// Those that cannot be restored, and why.
        skipped: BTreeMap<String, String>,
    },
    /// Turns back.
    Undo {
        /// Why.
        reason: String,
    },
    /// Ends a first deploy as failed, and leaves its services as they are. Since generation 14.
    Fail {
        /// Why.
        reason: String,
    },
    /// Records a deploy that changes nothing. Since generation 22.
    Redeploy {
        /// What was deployed, if that is in git.
        commit: Option<Commit>,
        /// Replaces those of the current revision.
        variables: Option<variables::Deployed>,
    },
    /// Gives the revision its outcome.
    Finish {
        /// Services that could not be restored.
        problems: Vec<String>,
    },
}

impl Stack {
    /// Checks the name of a new stack.
    ///
    /// # Errors
    /// With the rule.
    pub fn check_name(name: &str) -> Result<(), Refusal> {
        let is_inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
        if (1..=60).contains(&name.len()) && name.bytes().all(is_inner) && !name.starts_with(['-', '_']) {
            return Ok(());
        }
        let rule = "a stack's name must be 1 to 60 characters of a-z, 0-9, \"-\" and \"_\", beginning with a letter or digit";
        Err(Refusal::Malformed(rule.to_owned()))
    }

    /// The revision that is deployed, or was before the one in progress.
    #[must_use]
    pub fn current(&self) -> Option<&StackRevision> {
        self.deployed().next()
    }

    /// The current revision; before there is one, the first deploy that has failed and left its services running.
    #[must_use]
    pub fn running_revision(&self) -> Option<&StackRevision> {
        let has_left_services = |revision: &&StackRevision| {
            revision.state == StackState::Failed && !revision.content.services.is_empty()
        };
        self.current().or_else(|| self.revisions.iter().rfind(has_left_services))
    }

    /// The commit that the stack runs.
    #[must_use]
    pub fn live_commit(&self) -> Option<&Commit> {
        match &self.redeploy {
            Some(redeploy) => redeploy.commit.as_ref(),
            None => self.current()?.commit.as_ref(),
        }
    }

    /// Whether a deploy has found the stack as wanted since its last revision.
    #[must_use]
    pub fn is_redeployed(&self) -> bool {
        let last = self.revisions.last().map(|revision| revision.number);
        self.redeploy.as_ref().is_some_and(|redeploy| Some(redeploy.after) == last)
    }

    /// What the revision in progress leads to, or undoing it.
    #[must_use]
    pub fn wanted(&self) -> Option<&StackContent> {
        let rollout = self.rollout.as_ref()?;
        let revision = self.revisions.last()?;
        Some(if revision.state == StackState::RollingBack { &rollout.before } else { &revision.content })
    }

    /// Whether no deploy has worked yet, and one that failed has left its services running.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        self.current().is_none() && self.running_revision().is_some()
    }

    /// The revisions that worked, the newest first.
    pub fn deployed(&self) -> impl Iterator<Item = &StackRevision> {
        self.revisions.iter().rev().filter(|revision| revision.state == StackState::Deployed)
    }

    /// The revision that worked and has this number; without a number, the one before the current.
    #[must_use]
    pub fn rollback_target(&self, to: Option<u64>) -> Option<&StackRevision> {
        match to {
            Some(number) => self.deployed().find(|revision| revision.number == number),
            None => self.deployed().nth(1),
        }
    }

    /// All that it runs or may return to.
    pub fn contents(&self) -> impl Iterator<Item = &Arc<StackContent>> {
        let before = self.rollout.iter().map(|rollout| &rollout.before);
        let snapshots = self.revisions.iter().flat_map(|revision| &revision.snapshot);

        let deployed = self.revisions.iter().map(|revision| &revision.content);
        deployed.chain(before).chain(snapshots.map(|snapshot| &snapshot.content))
    }

    /// The versions of secrets and configs that it runs with or may return to.
    pub fn files(&self) -> impl Iterator<Item = &TaskFile> {
        self.contents().flat_map(|content| &content.files)
    }

    /// The snapshot from before the first deploy that has failed since a new program last worked on the data, or the data was
    /// rolled back. It may be the only good data, whatever else was deployed since.
    #[must_use]
    pub fn snapshot_before_failures(&self) -> Option<&DeploySnapshot> {
        let settles_data = |revision: &&StackRevision| match revision.restores {
            None => revision.snapshot.is_some(),
            Some(_) => revision.differences.iter().any(|difference| difference.kind == "volume"),
        };
        let settled = self.deployed().find(settles_data).map_or(0, |revision| revision.number);

        let mut failed =
            self.revisions.iter().filter(|it| it.number > settled && it.state != StackState::Deployed);
        failed.find_map(StackRevision::taken_snapshot)
    }

    /// The snapshots that stay when another is taken: the last two, and [`Stack::snapshot_before_failures`].
    #[must_use]
    pub fn kept_snapshots(&self) -> BTreeSet<String> {
        let first = self.snapshot_before_failures();
        let last = self.revisions.iter().rev().filter_map(StackRevision::taken_snapshot).take(2);
        last.chain(first).map(|snapshot| snapshot.name.clone()).collect()
    }
}

impl StackService {
    /// Whether it is a job that Compose's `pre_start` has made. No rollback runs such a job: an old migration may not
    /// understand what a newer one has done.
    #[must_use]
    pub fn is_pre_start(&self) -> bool {
        self.spec.mode.is_job() && self.spec.labels.contains_key(container_spec::task::PRE_START_LABEL)
    }

    /// Whether it is a job that a deploy runs. Any such job may change the stack's data.
    #[must_use]
    pub fn is_migration(&self) -> bool {
        self.spec.mode.is_job() && self.spec.schedule.is_none()
    }

    /// Whether both run the same image with the same command.
    #[must_use]
    pub fn has_same_program(&self, other: &Self) -> bool {
        let own = &self.spec.container;
        let theirs = &other.spec.container;

        self.digest == other.digest
            && own.image == theirs.image
            && own.entrypoint == theirs.entrypoint
            && own.command == theirs.command
    }
}

impl StackContent {
    /// The service with this name.
    #[must_use]
    pub fn service(&self, name: &str) -> Option<&StackService> {
        self.services.iter().find(|service| service.spec.name == name)
    }
}

/// Whether these labels are of an object of that stack.
#[must_use]
pub fn is_of_stack(labels: &BTreeMap<String, String>, stack: &str) -> bool {
    labels.get(STACK_LABEL).is_some_and(|name| name == stack)
}
