//! Backups as users see them, in the same words in `ctl` and in the dashboard.

pub mod restore;
pub mod start;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use proto::v1::{BackUpRequest, ClusterVolume, Snapshot, StackVolume};
use serde::Serialize;

use super::{Row, bytes, time};

/// The content of a backup of the cluster, apart from its volumes.
pub const STATE: &str = "state and images";
const OTHER_CLUSTER: &str = "another cluster";
/// The clocks of a node and a client may differ by this much without a remark.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

/// What is backed up, listed, restored or verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    /// The cluster's state, its images and all volumes that the user may see.
    Cluster,
    /// The volumes of the stack of this name.
    Stack(String),
    /// The volume of this name.
    Volume(String),
}

impl Scope {
    /// The arguments of `ctl` that apply `verb` to this scope, such as `backup ls --stack shop`.
    pub fn command<'a>(&'a self, verb: &'a str) -> Vec<&'a str> {
        match self {
            Self::Cluster => vec!["backup", verb],
            Self::Stack(stack) => vec!["backup", verb, "--stack", stack],
            Self::Volume(volume) => vec!["backup", verb, "--volume", volume],
        }
    }

    /// The request that makes a backup of it.
    pub fn back_up_request(&self) -> BackUpRequest {
        match self {
            Self::Cluster => BackUpRequest::default(),
            Self::Stack(stack) => BackUpRequest { stack: stack.clone(), ..BackUpRequest::default() },
            Self::Volume(volume) => BackUpRequest { volume: volume.clone(), ..BackUpRequest::default() },
        }
    }

    /// Whether a volume is in this scope. A stack has the volumes that it owns, and those without an owner that one of
    /// its `records` names.
    pub fn contains(&self, volume: &ClusterVolume, records: &[StackVolume]) -> bool {
        if volume.is_removed {
            return false;
        }
        match self {
            Self::Cluster => true,
            Self::Stack(stack) if volume.owner.is_empty() => {
                records.iter().any(|record| record.stack == *stack && record.name == volume.name)
            }
            Self::Stack(stack) => volume.owner == *stack,
            Self::Volume(name) => volume.name == *name,
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => write!(f, "the cluster"),
            Self::Stack(stack) => write!(f, "stack {stack}"),
            Self::Volume(volume) => write!(f, "volume {volume}"),
        }
    }
}

/// Whether a volume has a destination for backups: its own, or the cluster's.
pub fn is_backed_up(volume: &ClusterVolume) -> bool {
    !volume.repository.is_empty()
}

/// One backup of a volume, or of the cluster's state.
#[derive(Debug, Clone, Serialize)]
pub struct BackupRow {
    /// `VOLUME@ID`; for the state, the ID alone.
    pub name: String,
    /// restic's short ID.
    pub id: String,
    /// `None` for a backup of the state.
    pub volume: Option<String>,
    /// The stack that owns the volume now.
    pub stack: Option<String>,
    /// What is in it, in words.
    pub content: String,
    created_at: String,
    /// The size of its files. restic records that since version 0.17.
    pub size_bytes: Option<u64>,
    /// Whether the volume that has the name now made it, or another one that had that name.
    pub made_by: Option<&'static str>,
    /// Backups that were made at one instant have the same time.
    #[serde(skip)]
    pub created_at_ms: u64,
    /// The lineage of the cluster that made it, if that is another one; else 0.
    #[serde(skip)]
    pub other_lineage: u64,
    /// Rises from each backup of a volume to its next, also where a clock was wrong.
    #[serde(skip)]
    order_ms: u64,
}

impl BackupRow {
    /// A backup of the cluster's state.
    pub fn of_state(backup: &Snapshot) -> Self {
        Self {
            name: backup.name.clone(),
            id: backup.name.clone(),
            volume: None,
            stack: None,
            content: if backup.is_interim { format!("{STATE}, after a change") } else { STATE.to_owned() },
            created_at: time::rfc3339(backup.created_at_ms),
            size_bytes: (backup.size_bytes != 0).then_some(backup.size_bytes),
            made_by: backup.is_of_other_cluster.then_some(OTHER_CLUSTER),
            created_at_ms: backup.created_at_ms,
            other_lineage: if backup.is_of_other_cluster { backup.lineage } else { 0 },
            // Older agents tell no order.
            order_ms: if backup.order_ms == 0 { backup.created_at_ms } else { backup.order_ms },
        }
    }

    /// Whether another cluster has made it, such as the original of a restored copy.
    pub fn is_of_other_cluster(&self) -> bool {
        self.made_by == Some(OTHER_CLUSTER)
    }

    /// A backup of the volume `name`. `current` is the volume that has this name now, if there is one.
    pub fn of_volume(name: &str, current: Option<&ClusterVolume>, backup: &Snapshot) -> Self {
        let stack = current.map(|volume| volume.owner.clone()).filter(|owner| !owner.is_empty());
        let content = match &stack {
            Some(stack) => format!("volume of stack {stack}"),
            None => "volume".to_owned(),
        };

        // A volume's ID is the time of its creation.
        let made_by = if backup.volume_id == 0 {
            None
        } else if backup.is_of_other_cluster {
            Some(OTHER_CLUSTER)
        } else if backup.is_of_replaced_data {
            Some("a replaced volume")
        } else if current.is_some_and(|volume| volume.created_at_ms == backup.volume_id) {
            Some("this volume")
        } else {
            Some("an earlier volume")
        };

        Self {
            name: format!("{name}@{}", backup.name),
            volume: Some(name.to_owned()),
            stack,
            content,
            made_by,
            ..Self::of_state(backup)
        }
    }
}

impl Row for BackupRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "CREATED", "AGE", "CONTENT", "SIZE", "MADE BY"]
    }

    fn cells(&self) -> Vec<String> {
        let now_ms = time::now_ms();
        let is_in_future = self.created_at_ms > now_ms + CLOCK_TOLERANCE_MS;

        vec![
            self.name.clone(),
            self.created_at.clone(),
            if is_in_future { "wrong clock".to_owned() } else { time::age(self.created_at_ms, now_ms) },
            self.content.clone(),
            self.size_bytes.map_or("-".to_owned(), bytes),
            self.made_by.unwrap_or("-").to_owned(),
        ]
    }
}

/// Sorts the newest first, and the backups of one instant by name.
///
/// A backup that was made while a clock was ahead stands behind the volume's later backups, as it does for a restore.
pub fn sort(rows: &mut [BackupRow]) {
    rows.sort_by_key(|row| Reverse(row.order_ms));

    let mut next_of_volume: BTreeMap<Option<String>, u64> = BTreeMap::new();
    let mut times: BTreeMap<String, u64> = BTreeMap::new();
    for row in rows.iter() {
        let next_ms = next_of_volume.entry(row.volume.clone()).or_insert(u64::MAX);
        *next_ms = row.created_at_ms.min(next_ms.saturating_sub(1));
        times.insert(row.name.clone(), *next_ms);
    }

    rows.sort_by_cached_key(|row| (Reverse(times[&row.name]), row.name.clone()));
}

/// The outcome of verifying the backups of one volume, or of the state.
#[derive(Debug, Serialize)]
pub struct VerifiedRow {
    /// `volume NAME`, or [`STATE`].
    pub content: String,
    /// How many backups were read.
    pub backups: usize,
    /// Why a restore might fail; `None` if all is well.
    pub error: Option<String>,
}

impl VerifiedRow {
    /// `outcome` is the number of backups that were read and found intact. To have none is a failure.
    pub fn new(content: String, outcome: Result<usize, impl fmt::Display>) -> Self {
        match outcome {
            Ok(0) => Self { content, backups: 0, error: Some("there is no backup yet".to_owned()) },
            Ok(backups) => Self { content, backups, error: None },
            Err(error) => Self { content, backups: 0, error: Some(error.to_string()) },
        }
    }
}

impl Row for VerifiedRow {
    fn headings() -> Vec<&'static str> {
        vec!["CONTENT", "BACKUPS", "RESULT"]
    }

    fn cells(&self) -> Vec<String> {
        match &self.error {
            Some(error) => vec![self.content.clone(), "-".to_owned(), format!("failed: {error}")],
            None => vec![self.content.clone(), self.backups.to_string(), "ok".to_owned()],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(name: &str, owner: &str) -> ClusterVolume {
        ClusterVolume { name: name.into(), owner: owner.into(), created_at_ms: 7, ..Default::default() }
    }

    #[test]
    fn a_stack_has_its_own_volumes_and_those_without_an_owner_that_it_mounts() {
        let record =
            |name: &str| StackVolume { stack: "shop".into(), name: name.into(), ..Default::default() };
        let records = [record("shared"), record("blog_db")];
        let shop = Scope::Stack("shop".into());

        assert!(shop.contains(&volume("shop_db", "shop"), &records));
        assert!(shop.contains(&volume("shared", ""), &records));
        assert!(!shop.contains(&volume("blog_db", "blog"), &records));
        assert!(!shop.contains(&volume("other", ""), &records));
        assert!(!shop.contains(&ClusterVolume { is_removed: true, ..volume("shop_db", "shop") }, &records));
    }

    #[test]
    fn a_backup_of_an_earlier_volume_of_the_same_name_says_so() {
        let current = volume("shop_db", "shop");
        let cells = |volume_id, size_bytes| {
            let backup = Snapshot { name: "4f0c21ab".into(), volume_id, size_bytes, ..Default::default() };
            BackupRow::of_volume("shop_db", Some(&current), &backup).cells()
        };

        assert_eq!(cells(7, 0)[0], "shop_db@4f0c21ab");
        assert_eq!(cells(7, 2048)[3..], ["volume of stack shop", "2.00 KiB", "this volume"]);
        assert_eq!(cells(3, 0)[4..], ["-", "an earlier volume"]);
    }

    #[test]
    fn a_backup_from_a_clock_that_was_ahead_is_not_listed_as_the_newest() {
        let ahead_ms = time::now_ms() + 3_600_000;
        let row = |volume: &str, name: &str, created_at_ms, order_ms| {
            let backup = Snapshot { name: name.into(), created_at_ms, order_ms, ..Default::default() };
            BackupRow::of_volume(volume, None, &backup)
        };
        let mut rows = [
            row("db", "first", 1000, 1000),
            row("db", "ahead", ahead_ms, ahead_ms),
            row("db", "last", 3000, ahead_ms + 1),
            row("files", "last", 3000, 3007),
        ];

        sort(&mut rows);
        assert_eq!(rows.each_ref().map(|row| &row.name), ["db@last", "files@last", "db@ahead", "db@first"]);
        assert_eq!(rows[2].cells()[2], "wrong clock");
    }

    #[test]
    fn an_empty_repository_does_not_pass_for_verified() {
        let result = |outcome: Result<usize, &str>| VerifiedRow::new(STATE.into(), outcome).cells().remove(2);
        assert_eq!(result(Ok(2)), "ok");
        assert_eq!(result(Ok(0)), "failed: there is no backup yet");
        assert_eq!(result(Err("wrong password")), "failed: wrong password");
    }
}
