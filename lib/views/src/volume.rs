//! Volumes as users see them.

use std::collections::BTreeMap;

use proto::v1;
use serde::Serialize;

use super::{Named, Row, bytes, time};

/// A copy is behind when it has missed this many updates, and is older than [`MIN_BEHIND_MS`].
const MISSED_UPDATES: u64 = 3;
const MIN_BEHIND_MS: u64 = 10_000;
/// From here on a volume is said to be nearly full. Overwriting a file takes space too.
const FULL_PERCENT: u64 = 80;

/// A volume of this host.
#[derive(Debug, Serialize)]
pub struct VolumeRow {
    name: String,
    driver: String,
    anonymous: bool,
    mountpoint: String,
    labels: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
    containers: Vec<String>,
    created_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<u64>,
    #[serde(skip)]
    services: Vec<String>,
    #[serde(skip)]
    age: String,
}

impl From<&v1::Volume> for VolumeRow {
    fn from(volume: &v1::Volume) -> Self {
        Self {
            name: volume.name.clone(),
            driver: volume.driver.clone(),
            anonymous: volume.anonymous,
            mountpoint: volume.mountpoint.clone(),
            labels: volume.labels.clone().into_iter().collect(),
            options: volume.options.clone().into_iter().collect(),
            containers: volume.containers.clone(),
            id: (volume.id != 0).then_some(volume.id),
            services: volume.services.clone(),
            created_at: time::rfc3339(volume.created_at_ms),
            age: match volume.created_at_ms {
                0 => "unknown".to_owned(),
                created => time::age(created, time::now_ms()),
            },
        }
    }
}

impl Row for VolumeRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "DRIVER", "CREATED", "USED BY"]
    }
    fn cells(&self) -> Vec<String> {
        let users = if self.containers.is_empty() { &self.services } else { &self.containers };
        vec![self.name.clone(), self.driver.clone(), self.age.clone(), users.join(", ")]
    }
}

/// A volume of one of the cluster's nodes.
#[derive(Debug, Serialize)]
pub struct NodeVolumeRow {
    #[serde(flatten)]
    volume: VolumeRow,
    node: String,
    /// The stacks whose tasks run on this node because of it.
    stacks: Vec<String>,
    /// Their services that mount it.
    services: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<ClusterDetails>,
}

impl NodeVolumeRow {
    /// With what the controllers' `records` say of it.
    #[must_use]
    pub fn new(
        volume: &v1::Volume,
        node: &str,
        records: &[v1::StackVolume],
        cluster: Option<ClusterDetails>,
    ) -> Self {
        let is_of_it = |record: &&v1::StackVolume| {
            record.name == volume.name && record.nodes.iter().any(|name| name == node)
        };
        let mut records: Vec<_> = records.iter().filter(is_of_it).collect();
        // A stack that was removed is named only until another one uses the volume.
        if records.iter().any(|record| !record.services.is_empty()) {
            records.retain(|record| !record.services.is_empty());
        }

        let mut volume = VolumeRow::from(volume);
        volume.options.extend(cluster.iter().flat_map(|cluster| cluster.options.clone()));
        Self {
            volume,
            node: node.to_owned(),
            stacks: records.iter().map(|record| record.stack.clone()).collect(),
            services: match &cluster {
                Some(cluster) if !cluster.services.is_empty() => cluster.services.clone(),
                _ => records.iter().flat_map(|record| record.services.clone()).collect(),
            },
            cluster,
        }
    }

    /// What is wrong with it, one line each.
    pub fn problems(&self) -> impl Iterator<Item = String> {
        let problems = self.cluster.iter().flat_map(|cluster| &cluster.problems);
        problems.map(|problem| format!("volume {}: {problem}", self.volume.name))
    }
}

impl Row for NodeVolumeRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "NODE", "STACK", "CREATED", "USED BY", "SIZE", "COPIES", "BACKUP"]
    }
    fn cells(&self) -> Vec<String> {
        let VolumeRow { name, age, containers, .. } = &self.volume;
        let users = if self.services.is_empty() { containers } else { &self.services };
        let mut cells =
            vec![name.clone(), self.node.clone(), self.stacks.join(", "), age.clone(), users.join(", ")];
        cells.extend(self.cluster.as_ref().map(ClusterDetails::cells).unwrap_or_default());
        cells
    }
}

impl Named for NodeVolumeRow {
    fn fields(&self) -> Vec<(&'static str, &'static str, serde_json::Value)> {
        let mut fields = self.volume.fields();
        fields.push(("Node", "NODE", self.node.clone().into()));
        fields.push(("Stack", "STACK", self.stacks.join(",").into()));
        fields
    }
}

/// What the controllers know of a volume.
#[derive(Debug, Serialize)]
pub struct ClusterDetails {
    epoch: u64,
    owner: Option<String>,
    #[serde(skip)]
    options: BTreeMap<String, String>,
    size_bytes: Option<u64>,
    used_bytes: Option<u64>,
    /// Of a volume with a size.
    filesystem: Option<String>,
    /// How long its writers were last frozen, since its node's agent started.
    last_freeze_ms: Option<u64>,
    copies: Vec<CopyDetails>,
    nodes_with_data: u64,
    moving_to: Option<String>,
    repository: Option<String>,
    backup_at: Option<String>,
    problems: Vec<String>,
    #[serde(skip)]
    services: Vec<String>,
    #[serde(skip)]
    backup_age: String,
}

#[derive(Debug, Serialize)]
struct CopyDetails {
    node: String,
    /// `None`: it is not complete.
    age_ms: Option<u64>,
}

impl ClusterDetails {
    /// `statuses` are those of the nodes that answered, by name.
    #[must_use]
    pub fn new(
        volume: &v1::ClusterVolume,
        statuses: &BTreeMap<String, Vec<v1::VolumeStatus>>,
        now_ms: u64,
    ) -> Self {
        let status = |node: &str| statuses.get(node)?.iter().find(|status| status.name == volume.name);
        let copy = |copy: &v1::VolumeCopy| {
            let fresh = status(&copy.node).and_then(|status| status.copy_age_ms);
            let age_ms = (copy.as_of_ms != 0).then(|| fresh.unwrap_or(now_ms.saturating_sub(copy.as_of_ms)));
            CopyDetails { node: copy.node.clone(), age_ms }
        };
        let copies: Vec<CopyDetails> = volume.copies.iter().map(copy).collect();
        let mut problems = volume.problems.clone();
        let limit = volume.copy_interval_ms.saturating_mul(MISSED_UPDATES).max(MIN_BEHIND_MS);
        for copy in
            copies.iter().filter(|copy| volume.is_node_ready && copy.age_ms.is_some_and(|age| age > limit))
        {
            problems.push(format!(
                "the copy on {} is {} behind",
                copy.node,
                span(copy.age_ms.unwrap_or_default())
            ));
        }
        let size_bytes = (volume.size_bytes != 0).then_some(volume.size_bytes);
        let used_bytes =
            size_bytes.and(status(&volume.node)).map(|status| status.used_bytes.min(volume.size_bytes));
        let percent = size_bytes.zip(used_bytes).map_or(0, |(size, used)| used.saturating_mul(100) / size);
        if percent >= FULL_PERCENT {
            problems.push(format!("it is {} % full; see `ctl volume resize`", percent.min(100)));
        }
        let repository = Some(volume.repository.clone()).filter(|repository| !repository.is_empty());
        let backup_age = match volume.backup_at_ms {
            _ if repository.is_none() => String::new(),
            _ if problems.iter().any(|problem| problem.starts_with("backup failed")) => "failed".to_owned(),
            // The volume was renamed, restored or undeleted since its last backup.
            0 if volume.has_backups => "see backup ls".to_owned(),
            0 => "none yet".to_owned(),
            at => time::age(at, now_ms),
        };
        Self {
            epoch: volume.epoch,
            owner: Some(volume.owner.clone()).filter(|owner| !owner.is_empty()),
            options: volume.options.clone().into_iter().collect(),
            size_bytes,
            used_bytes,
            filesystem: status(&volume.node).map(|it| it.filesystem.clone()).filter(|name| !name.is_empty()),
            last_freeze_ms: status(&volume.node).map(|it| it.last_freeze_ms).filter(|ms| *ms != 0),
            copies,
            nodes_with_data: nodes_with_data(volume),
            moving_to: volume.r#move.as_ref().map(|moving| moving.to.clone()),
            repository,
            backup_at: (volume.backup_at_ms != 0).then(|| time::rfc3339(volume.backup_at_ms)),
            problems,
            services: volume.services.clone(),
            backup_age,
        }
    }

    fn cells(&self) -> [String; 3] {
        let sizes: Vec<String> = self.used_bytes.into_iter().chain(self.size_bytes).map(bytes).collect();
        let copy = |copy: &CopyDetails| {
            format!("{} {}", copy.node, copy.age_ms.map_or("incomplete".to_owned(), span))
        };
        let copies =
            self.copies.iter().map(copy).chain(self.moving_to.iter().map(|node| format!("moving to {node}")));
        let mut copies = copies.collect::<Vec<_>>().join(", ");
        if !self.copies.is_empty() {
            copies = format!("{copies} (data on {})", crate::node_count(self.nodes_with_data));
        }
        [sizes.join(" of "), copies, self.backup_age.clone()]
    }
}

/// How many nodes that are up have the volume itself, or a complete copy of it.
pub fn nodes_with_data(volume: &v1::ClusterVolume) -> u64 {
    let copies = volume.copies.iter().filter(|copy| copy.is_node_ready && copy.as_of_ms != 0).count();
    copies as u64 + u64::from(volume.is_node_ready && !volume.is_lost)
}

/// `12s`, `3m`.
fn span(ms: u64) -> String {
    time::age(1, ms.saturating_add(1))
}

/// A snapshot or a backup of a volume.
#[derive(Debug, Serialize)]
pub struct SnapshotRow {
    name: String,
    kind: &'static str,
    created_at: String,
}

impl SnapshotRow {
    /// `kind` is `snapshot` or `backup`.
    #[must_use]
    pub fn new(volume: &str, kind: &'static str, snapshot: &v1::Snapshot) -> Self {
        Self {
            name: format!("{volume}@{}", snapshot.name),
            kind,
            created_at: if snapshot.created_at_ms == 0 {
                String::new()
            } else {
                time::rfc3339(snapshot.created_at_ms)
            },
        }
    }
}

impl Row for SnapshotRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "KIND", "CREATED"]
    }
    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), self.kind.to_owned(), self.created_at.clone()]
    }
}

/// A volume in the trash of a node.
#[derive(Debug, Serialize)]
pub struct TrashRow {
    name: String,
    node: String,
    key: String,
    kind: &'static str,
    cause: &'static str,
    size_bytes: Option<u64>,
    removed_at: String,
    expires_at: String,
    #[serde(skip)]
    age: String,
    #[serde(skip)]
    time_left: String,
}

impl TrashRow {
    /// `node` is empty outside of a cluster.
    #[must_use]
    pub fn new(node: &str, entry: &v1::TrashEntry) -> Self {
        let volume = entry.volume.clone().unwrap_or_default();
        Self {
            name: volume.name,
            node: node.to_owned(),
            key: entry.key.clone(),
            kind: if volume.is_live { "volume" } else { "copy" },
            cause: trash_cause(entry),
            size_bytes: entry.used_bytes,
            removed_at: time::rfc3339(entry.removed_at_ms),
            expires_at: time::rfc3339(entry.expires_at_ms),
            age: time::age(entry.removed_at_ms, time::now_ms()),
            time_left: match entry.expires_at_ms {
                0 => "never".to_owned(),
                at_ms => time::until(at_ms, time::now_ms()),
            },
        }
    }
}

/// How an entry got into the trash.
#[must_use]
pub fn trash_cause(entry: &v1::TrashEntry) -> &'static str {
    use v1::trash_entry::Origin;

    match entry.origin() {
        Origin::Unspecified => "removed or replaced",
        Origin::Removed => "removed",
        Origin::Replaced => "replaced",
        Origin::ReplacedByRestore => "replaced by a restore",
        Origin::ReplacedByImport => "replaced by an import",
        Origin::ReplacedByRename => "replaced by a rename",
        Origin::ReplacedByUndelete => "replaced by an undelete",
        Origin::Unused => "fetched but never used",
        Origin::Unrecorded => "found without a record",
    }
}

impl Row for TrashRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "NODE", "KIND", "CAUSE", "SIZE", "REMOVED", "EXPIRES", "KEY"]
    }

    fn cells(&self) -> Vec<String> {
        let size = self.size_bytes.map(bytes).unwrap_or_default();
        [&self.name, &self.node, self.kind, self.cause, &size, &self.age, &self.time_left, &self.key]
            .map(str::to_owned)
            .into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_is_on_its_own_node_and_on_those_that_are_up_with_a_complete_copy() {
        let copy = |node: &str, as_of_ms, is_node_ready| v1::VolumeCopy {
            node: node.into(),
            as_of_ms,
            is_node_ready,
        };
        let copies = vec![copy("n2", 1000, true), copy("n3", 0, true), copy("n4", 1000, false)];
        let volume = v1::ClusterVolume { is_node_ready: true, copies, ..Default::default() };
        let cells = ClusterDetails::new(&volume, &BTreeMap::new(), 6000).cells();
        assert_eq!(cells[1], "n2 5s, n3 incomplete, n4 5s (data on 2 nodes)");
        assert_eq!(nodes_with_data(&v1::ClusterVolume { is_lost: true, ..volume }), 1);
    }

    #[test]
    fn a_volume_that_has_passed_to_another_stack_is_listed_under_that_one() {
        let volume = v1::Volume { name: "data".into(), ..Default::default() };
        let record = |stack: &str, services: Vec<String>| v1::StackVolume {
            stack: stack.into(),
            name: "data".into(),
            nodes: vec!["n1".into()],
            services,
            ..Default::default()
        };
        let records = [record("shop", Vec::new()), record("store", vec!["store_db".into()])];

        assert_eq!(NodeVolumeRow::new(&volume, "n1", &records, None).stacks, ["store"]);
        assert_eq!(NodeVolumeRow::new(&volume, "n1", &records[..1], None).stacks, ["shop"]);
    }

    #[test]
    fn a_copy_that_falls_behind_is_told() {
        let copy = v1::VolumeCopy { node: "n2".into(), as_of_ms: 1000, is_node_ready: true };
        let volume = v1::ClusterVolume {
            is_node_ready: true,
            copy_interval_ms: 60_000,
            copies: vec![copy],
            ..Default::default()
        };
        let problems = |now_ms| ClusterDetails::new(&volume, &BTreeMap::new(), now_ms).problems;
        assert!(problems(61_000).is_empty());
        assert_eq!(problems(601_000), ["the copy on n2 is 10m behind"]);
    }
}
