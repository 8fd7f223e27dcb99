//! Turns what this node did to a volume's data into events: what happened, why, and how to undo it.
//!
//! Each act is an event of this host. Acts on data that the cluster knows are also kept, on the disk, until the
//! controllers have confirmed them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_base::events::Subject;
use container_spec::task::STACK_LABEL;
use data_gate::{Permit, Policy, Reason, node};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Record, Role, Stored, VolumeError, Volumes, is_set_aside};
use crate::records::{Durability, Records, Table};

/// While no controller answers, older acts make way for newer ones.
const MAX_UNREPORTED: usize = 200;
const UNREPORTED_KEY: &str = "unreported";

/// What was done to a volume.
#[derive(Debug, Clone, Copy)]
pub(super) enum Effect<'a> {
    Deleted,
    Trashed {
        key: &'a str,
    },
    /// The live data was deleted, and the snapshots stay.
    Demoted,
    SnapshotDeleted {
        label: &'a str,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ActKind {
    Deleted,
    Trashed,
    /// An entry of the trash was deleted before its day was over.
    Evicted,
    /// The containers that write the volume were frozen.
    Frozen,
}

/// Something that this node did to the data of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Act {
    /// Tells it from this node's other acts.
    pub id: u64,
    pub kind: ActKind,
    /// For an entry of the trash, the name that its volume had.
    pub volume: String,
    /// Empty if the volume belongs to no stack.
    pub stack: String,
    /// Follows "volume NAME".
    pub what: String,
    pub cause: String,
    pub undo: String,
}

/// The acts that no controller has confirmed yet, oldest first.
#[derive(Debug)]
pub(super) struct Unreported {
    table: Table,
    acts: Mutex<Vec<Act>>,
    /// Keeps an older list from overwriting a newer one.
    saving: tokio::sync::Mutex<()>,
}

impl Unreported {
    pub(super) async fn open(records: &Records) -> Result<Self, VolumeError> {
        let table = records.table("volume-acts");
        let acts = table.get(UNREPORTED_KEY).await?.unwrap_or_default();
        Ok(Self { table, acts: Mutex::new(acts), saving: tokio::sync::Mutex::default() })
    }

    async fn add(&self, act: Act) {
        let is_stored = act.kind != ActKind::Frozen;
        {
            let mut acts = self.acts.lock();
            if acts.len() >= MAX_UNREPORTED {
                let oldest_freeze = acts.iter().position(|act| act.kind == ActKind::Frozen);
                acts.remove(oldest_freeze.unwrap_or_default());
            }
            acts.push(act);
        }
        if is_stored {
            self.save(Durability::Synced).await;
        }
    }

    async fn save(&self, durability: Durability) {
        let _alone = self.saving.lock().await;
        let mut acts = self.acts.lock().clone();
        // An agent that is rolled back could not read them, and they say nothing about data.
        acts.retain(|act| act.kind != ActKind::Frozen);
        if let Err(error) = self.table.put(UNREPORTED_KEY, &acts, durability).await {
            tracing::warn!(%error, "cannot store the events of volumes; a restart would lose them");
        }
    }
}

impl Volumes {
    /// The acts that no controller has confirmed yet, oldest first. [`Volumes::changes`] fires for each new one.
    pub fn unreported_acts(&self) -> Vec<Act> {
        self.inner.unreported.acts.lock().clone()
    }

    /// Forgets acts that the controllers have confirmed.
    pub async fn confirm_acts(&self, confirmed: &[Act]) {
        if !confirmed.is_empty() {
            self.inner.unreported.acts.lock().retain(|act| !confirmed.contains(act));
            self.inner.unreported.save(Durability::Volatile).await;
        }
    }

    /// Records that the writers of a volume were frozen, for `purpose`. With `tells_controllers`, also in the cluster's events.
    pub async fn announce_freeze(
        &self,
        stored: &Stored,
        lasted: Duration,
        purpose: &str,
        tells_controllers: bool,
    ) {
        let name = &stored.config.name;
        let milliseconds = lasted.as_millis();
        if let Some(events) = self.inner.told.get() {
            let attributes = BTreeMap::from([
                ("cause".to_owned(), purpose.to_owned()),
                ("milliseconds".to_owned(), milliseconds.to_string()),
            ]);
            events.tell(Subject::Volume, "freeze", name, attributes);
        }
        if !tells_controllers {
            return;
        }

        let act = Act {
            id: self.next_act_id(),
            kind: ActKind::Frozen,
            volume: name.clone(),
            stack: stored.config.labels.get(STACK_LABEL).cloned().unwrap_or_default(),
            what: format!("had its writers frozen for {milliseconds} ms"),
            cause: purpose.to_owned(),
            undo: String::new(),
        };
        self.inner.unreported.add(act).await;
        self.inner.changes.send_replace(());
    }

    fn next_act_id(&self) -> u64 {
        agent_base::now_ms() * 1000 + self.inner.next.fetch_add(1, Ordering::Relaxed) % 1000
    }

    pub(super) async fn announce_of(&self, stored: &Stored, effect: Effect<'_>, permit: Permit) {
        let name = &stored.config.name;
        if let Some(record) = self.entry(name).ok().and_then(|entry| entry.usable()) {
            self.announce(name, &record, effect, permit).await;
        }
    }

    /// `record` is as it was before the act.
    pub(super) async fn announce(&self, name: &str, record: &Record, effect: Effect<'_>, permit: Permit) {
        let act = describe(self.next_act_id(), name, record, effect, permit);

        if let Some(events) = self.inner.told.get() {
            let attributes = BTreeMap::from([
                ("driver".to_owned(), record.driver().to_owned()),
                ("effect".to_owned(), act.what.clone()),
                ("cause".to_owned(), act.cause.clone()),
                ("undo".to_owned(), act.undo.clone()),
            ]);
            events.tell(Subject::Volume, host_action(record, effect), &act.volume, attributes);
        }

        if !concerns_cluster(name, record, effect, permit) {
            return;
        }
        tracing::info!(volume = act.volume, cause = act.cause, undo = act.undo, "a volume {}", act.what);
        // A host that has never been in a cluster has nobody to tell.
        if self.knows_services() {
            self.inner.unreported.add(act).await;
            self.inner.changes.send_replace(());
        }
    }
}

fn is_copy(record: &Record) -> bool {
    record.mark.is_some_and(|mark| mark.role == Role::Copy)
}

/// The action of the host's event. Docker's `destroy` is only for a volume that `volume ls` has listed.
fn host_action(record: &Record, effect: Effect<'_>) -> &'static str {
    match (effect, &record.trashed) {
        (Effect::Deleted, Some(trashed)) if !trashed.is_partial() => "purge",
        (Effect::Deleted | Effect::Trashed { .. }, None) if !is_copy(record) => "destroy",
        _ => "discard",
    }
}

/// Volumes of `docker run` and of builds are the host's own business. So is unfinished data, which a failing attempt may
/// leave every few seconds.
fn concerns_cluster(name: &str, record: &Record, effect: Effect<'_>, permit: Permit) -> bool {
    if permit.reason() == Reason::Policy(Policy::Unfinished) {
        return false;
    }
    let has_id = record.mark.is_some_and(|mark| mark.id != 0);
    has_id || record.trashed.is_some() || is_set_aside(name) || matches!(effect, Effect::Trashed { .. })
}

fn describe(id: u64, name: &str, record: &Record, effect: Effect<'_>, permit: Permit) -> Act {
    let what = match (effect, &record.trashed) {
        (Effect::Deleted, Some(trashed)) if trashed.is_unused() => {
            "had data deleted that was fetched but never used"
        }
        (Effect::Deleted, Some(_)) => "was deleted from the trash",
        (Effect::Deleted, None) if is_copy(record) => "had a copy deleted",
        (Effect::Deleted, None) => "was deleted",
        (Effect::Trashed { .. }, _) if is_copy(record) => "had a copy moved to the trash",
        (Effect::Trashed { .. }, _) => "was moved to the trash",
        (Effect::Demoted, _) => "was reduced to a copy",
        (Effect::SnapshotDeleted { label }, _) => &format!("had its snapshot {label} deleted"),
    };

    let undo = match (effect, permit.reason()) {
        (Effect::Trashed { key }, _) => format!("ctl volume undelete {key}"),
        (_, Reason::Policy(policy)) => policy.describe().undo.to_owned(),
        (_, Reason::Command(_)) => "only from a backup".to_owned(),
    };

    let was_in_use = record.trashed.as_ref().is_some_and(|trashed| !trashed.is_unused());
    let kind = match effect {
        Effect::Trashed { .. } => ActKind::Trashed,
        _ if was_in_use && permit.reason() == Reason::Policy(Policy::TrashEvicted) => ActKind::Evicted,
        _ => ActKind::Deleted,
    };

    Act {
        id,
        kind,
        volume: record.trashed.as_ref().map_or(name, |trashed| &trashed.name).to_owned(),
        stack: record.labels.get(STACK_LABEL).cloned().unwrap_or_default(),
        what: what.to_owned(),
        cause: node::cause(permit).to_owned(),
        undo,
    }
}
