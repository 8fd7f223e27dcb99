//! Saves the cluster's state soon after each change that a recovery would miss: a deploy, a node, a secret, a user.
//!
//! Without that, hosts that survive would meet controllers that know last night's releases. Nothing is frozen for such an
//! interim backup, and the next one replaces it.

use std::collections::BTreeSet;
use std::fmt::{self, Debug, Write as _};
use std::hash::{DefaultHasher, Hasher as _};
use std::time::Duration;

use controller_api::error::ApiError;
use controller_core::command::protection::ProtectionChange;
use controller_core::object::protection::ClusterBackup;
use controller_core::{State, generation, recovery};
use tokio::time::Instant;

use super::{cluster, node, refused};
use crate::Context;

/// Changes come in bursts, so the state is saved when it has been the same for so long.
const QUIET: Duration = Duration::from_secs(5);
/// A cluster that never stops changing is saved after so long all the same.
const MAX_DELAY: Duration = Duration::from_secs(600);
/// Until a failed attempt is repeated.
const RETRY: Duration = Duration::from_secs(60);
/// The pause after a backup is at least so many times as long as that took.
const PAUSE_FACTOR: u32 = 4;
/// With so many archives of images, all images are saved anew.
const MAX_ARCHIVES: usize = 100;

/// Feeds what is printed into a hash.
#[derive(Default)]
struct Checksum(DefaultHasher);

impl fmt::Write for Checksum {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

impl Checksum {
    fn add(&mut self, part: impl Debug) {
        // Hashing cannot fail.
        let _ = write!(self, "{part:?}");
    }
}

/// Differs when the State has changed in a way that a recovery needs; 0 while some controller could not store it.
/// Tasks, scaling and the runs of jobs do not count.
pub(crate) fn checksum(state: &State) -> u64 {
    if !state.records(generation::RECOVERY) {
        return 0;
    }

    let mut sum = Checksum::default();
    sum.add((state.cluster(), recovery::lineage(state).id, state.routing(), state.trust_version()));
    sum.add((
        &state.alerting().receivers,
        state.protection().policy.as_ref().map(|it| (&it.backup, &it.at, it.since)),
    ));

    for controller in state.controllers() {
        sum.add((controller.number, &controller.address));
    }
    for node in state.nodes() {
        sum.add((
            node.id,
            &node.name,
            &node.labels,
            node.availability,
            node.promoted,
            &node.description.address,
        ));
    }
    for service in state.services() {
        let spec = &service.spec;
        let revision = if spec.schedule.is_none() { service.spec_version } else { 0 };
        let replicas = if spec.autoscale.is_none() { spec.replicas } else { 0 };
        sum.add((service.id, revision, replicas, &spec.container.image, &spec.schedule, &spec.routes));
    }
    for stack in state.stacks() {
        sum.add((&stack.name, stack.revisions.last().map(|last| (last.number, last.state))));
    }
    for (stack, follow) in state.follows() {
        sum.add((stack, &follow.source, &follow.deployed));
    }
    for volume in state.volumes() {
        sum.add((&volume.name, volume.id, volume.node(), &volume.options, volume.backups.last.is_some()));
    }
    for (name, repository) in &state.registry().repositories {
        sum.add((name, repository.version));
    }
    state.files().for_each(|file| sum.add((file.id, file.version)));
    state.networks().for_each(|network| sum.add(network.id));
    state.users().for_each(|user| sum.add(user));

    for (location, _) in state.protection().checks.iter().filter(|(_, check)| check.is_damaged) {
        sum.add(location);
    }

    // If a restored copy has made the last backup, a recovery would take that copy for this cluster's successor.
    let others = state.protection().checks.values().filter_map(|check| check.other_cluster);
    if let Some(at) = others.filter(|other| other.is_twin).map(|other| other.at).max() {
        sum.add(at);
    }

    sum.0.finish().max(1)
}

/// Whether the state has changed since it was last saved.
pub(crate) fn is_outdated(state: &State) -> bool {
    let last = state.protection().last_backup.as_ref().filter(|_| state.protection().policy.is_some());
    last.is_some_and(|last| ![0, last.state_checksum].contains(&checksum(state)))
}

/// A change that is not saved yet.
#[derive(Clone, Copy, Debug)]
struct Unsaved {
    checksum: u64,
    first_seen: Instant,
    last_changed: Instant,
}

/// What one leader remembers between its interim backups.
#[derive(Debug, Default)]
pub(super) struct Saver {
    /// The version of the State that was looked at last.
    version: u64,
    unsaved: Option<Unsaved>,
    not_before: Option<Instant>,
    /// The archives of the last interim backup, and the images in them.
    archives: Vec<String>,
    images: BTreeSet<String>,
}

impl Saver {
    pub(super) async fn save_if_due(&mut self, context: &Context) {
        let Ok(_alone) = context.backup_lock.try_lock() else { return };
        let state = context.store.state();
        self.follow(&state);
        if self.unsaved.is_none() {
            *context.state_backup_error.lock() = None;
        }
        let Some(last) = state.protection().last_backup.as_ref().filter(|_| self.is_due(&state)) else {
            return;
        };

        let began = Instant::now();
        let error = Box::pin(self.save(context, &state, last)).await.err();
        let pause = if error.is_some() { RETRY } else { PAUSE_FACTOR * began.elapsed() };
        self.not_before = Some(Instant::now() + pause);
        self.unsaved = self.unsaved.filter(|_| error.is_some());

        // A backup that has failed has a finding already.
        *context.state_backup_error.lock() =
            error.filter(|_| last.error.is_empty()).map(|error| error.to_string());
    }

    fn follow(&mut self, state: &State) {
        if self.version == state.version() {
            return;
        }
        self.version = state.version();

        if !is_outdated(state) {
            self.unsaved = None;
            return;
        }
        let now = Instant::now();
        let checksum = checksum(state);
        let unsaved = self.unsaved.get_or_insert(Unsaved { checksum, first_seen: now, last_changed: now });
        if unsaved.checksum != checksum {
            *unsaved = Unsaved { checksum, last_changed: now, ..*unsaved };
        }
    }

    fn is_due(&self, state: &State) -> bool {
        let Some(unsaved) = self.unsaved else { return false };
        let is_deploying = state.stacks().any(|stack| stack.rollout.is_some());
        let is_quiet = !is_deploying && unsaved.last_changed.elapsed() >= QUIET;

        // An older agent would keep each of them as a backup of the whole cluster.
        let can_save =
            node::any(state).is_ok_and(|node| node.description.agent_generation >= generation::RECOVERY);
        can_save
            && !recovery::is_held(state)
            && self.not_before.is_none_or(|at| at <= Instant::now())
            && (is_quiet || unsaved.first_seen.elapsed() >= MAX_DELAY)
    }

    async fn save(&mut self, context: &Context, state: &State, last: &ClusterBackup) -> Result<(), ApiError> {
        // After a backup of the whole cluster, or in a new leader, it is not known what the archives have.
        if self.archives != last.images || self.archives.len() >= MAX_ARCHIVES {
            self.archives.clear();
            self.images.clear();
        }

        // Archives that are marked as incomplete push no others out of retention.
        let mut errors = Vec::new();
        let archives = cluster::save_images(context, state, &self.images, true, &mut errors).await;
        let mut made = ClusterBackup { state_checksum: checksum(state), ..last.clone() };
        if errors.is_empty() {
            self.images.extend(cluster::image_names(state));
            made.images.clone_from(&self.archives);
        }
        made.images.extend(archives.into_iter().map(|(_, id)| id));
        made.images.truncate(2 * MAX_ARCHIVES);
        self.archives.clone_from(&made.images);

        // Without some image, the state is still worth more than last night's.
        cluster::save_state(context, state.clone(), &made, true).await?;
        if cluster::policy(&context.store.state())?.backup.to != made.to {
            return Err(refused("the destination was changed meanwhile"));
        }
        super::record(context, ProtectionChange::BackedUp(made)).await
    }
}
