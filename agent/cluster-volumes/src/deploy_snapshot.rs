//! The snapshots that are taken before deploys: whether one is cheap, taking it again before a new task starts, and deleting
//! old ones. `data_gate::node` says which may go.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_base::{now_ms, problems};
use agent_engine::container::mount::{Kind, Mount};
use agent_engine::storage::reflink::{self, MANY_FILES};
use agent_engine::storage::{Error, tool};
use agent_engine::volume::{Role, Stored};
use data_gate::node::{self, DeploySnapshot};
use disk::{Amount, Level, Room};
use proto::v1::SnapshotBeforeDeployRequest;

use super::freeze::Purpose;
use super::snapshot::check_label;
use super::{Assigned, ClusterVolumes, Fault, snapshot_name};

/// In a volume's directory. It has the label of the snapshot that may be taken again: no new program has run on the volume yet.
const RENEWABLE: &str = "renewable-snapshot";
/// Between two looks at the room of volumes that have such snapshots.
const ROOM_POLL: Duration = Duration::from_secs(5);

pub(crate) fn subject(volume: &str) -> String {
    format!("snapshots of volume {volume}")
}

fn room(stored: &Stored) -> Result<Room, Error> {
    Room::on(&stored.data).map_err(Error::host("examine", &stored.data))
}

fn is_short_of_room(stored: &Stored) -> bool {
    room(stored).is_ok_and(|room| {
        if stored.is_image { room.free < room.total / 10 } else { room.is_below(Level::AboveTrash) }
    })
}

/// Fails unless a snapshot is quick, and could not fill the volume even if all data were written anew.
async fn check_cheap(stored: &Stored) -> Result<(), Fault> {
    if !stored.can_have_snapshots() {
        return Err(Fault::refused(
            "it has no size yet, and its node's disk has no reflinks; `ctl volume convert` gives it one",
        ));
    }

    let size = reflink::measure(&stored.data, MANY_FILES).await?;
    let needed = match stored.image.used() {
        _ if size.entries <= MANY_FILES => size.allocated_bytes,
        Some(used) if stored.snapshots().are_subvolumes() => used,
        _ => return Err(Fault::refused(format!("it has more than {MANY_FILES} files"))),
    };

    let room = room(stored)?;
    let kept_free = if stored.is_image { Amount::default() } else { room.at(Level::Short) };
    if !room.has(kept_free.plus(Amount::bytes(needed))) || is_short_of_room(stored) {
        return Err(Fault::refused(format!(
            "a snapshot may come to take {} MiB, and only {} MiB are free for it",
            needed.div_ceil(1 << 20),
            room.available().minus(kept_free).bytes >> 20
        )));
    }
    Ok(())
}

/// The snapshots that deploys took of a volume, oldest first, each with what the gate asks about it.
fn of_deploys(stored: &Stored) -> Vec<(String, DeploySnapshot)> {
    let mut names = stored.snapshots().trees().list().unwrap_or_default();
    names.retain(|name| snapshot_name::is_of_deploy(name));

    let count = names.len();
    let describe = |(index, name): (usize, String)| {
        let age = Duration::from_millis(now_ms().saturating_sub(snapshot_name::time(&name)));
        (name, DeploySnapshot { newer: count - index - 1, age })
    };
    names.into_iter().enumerate().map(describe).collect()
}

impl ClusterVolumes {
    /// Returns the volumes that get no snapshot, and why.
    pub(super) async fn take_snapshot_before_deploy(
        &self,
        request: SnapshotBeforeDeployRequest,
    ) -> Result<BTreeMap<String, String>, Fault> {
        check_label(&request.name)?;
        let mut left_out = BTreeMap::new();
        let mut held = Vec::new();
        for name in &request.volumes {
            match self.held_if_cheap(name).await {
                Ok(volume) => held.push(volume),
                Err(fault) => drop(left_out.insert(name.clone(), fault.to_string())),
            }
        }
        if request.dry_run || held.is_empty() {
            return Ok(left_out);
        }

        let assigned: Vec<_> = held.iter().map(|(assigned, _)| assigned.as_ref()).collect();
        let volumes: Vec<&Stored> = held.iter().map(|(_, stored)| stored).collect();
        let take = async {
            let mut last = self.0.snapshots.lock().await;
            self.take_deploy_snapshot(&mut last, &volumes, &request.name).await
        };
        self.using_all(&assigned, take).await?;

        for stored in volumes {
            // Without the file, the snapshot stays as it is.
            let _ = disk::replace_file(&stored.dir.join(RENEWABLE), request.name.as_bytes());
            self.delete_surplus_snapshots(stored, &request).await;
        }
        self.0.new_deploy_snapshot.notify_one();
        Ok(left_out)
    }

    async fn held_if_cheap(&self, name: &str) -> Result<(Assigned, Stored), Fault> {
        let (assigned, stored) = self.held(name).await?;
        self.check_stays(name)?;
        check_cheap(&stored).await?;
        Ok((assigned, stored))
    }

    /// `last` is in the lock `snapshots`. Returns the snapshot's name on the disk.
    pub(super) async fn take_deploy_snapshot(
        &self,
        last: &mut u64,
        volumes: &[&Stored],
        label: &str,
    ) -> Result<String, Fault> {
        let mut existing = Vec::new();
        for stored in volumes {
            existing.extend(stored.snapshots().list().await?);
        }
        let epoch = volumes.iter().flat_map(|stored| stored.mark).map(|mark| mark.epoch).max();

        let label = format!("{}{label}", snapshot_name::OF_DEPLOY);
        let name = Self::next_snapshot(last, &existing, epoch.unwrap_or_default(), &label);
        self.take_snapshots(volumes, &name, Purpose::Deploy).await?;
        Ok(name)
    }

    async fn delete_surplus_snapshots(&self, stored: &Stored, request: &SnapshotBeforeDeployRequest) {
        for (name, snapshot) in of_deploys(stored) {
            let label = snapshot_name::label(&name).unwrap_or_default();
            let is_among = |names: &[String]| names.iter().any(|name| name == label);
            let is_kept = is_among(&request.keep) || request.keeps_unknown && !is_among(&request.known);

            if let Some(permit) = node::surplus_deploy_snapshot(snapshot, is_kept)
                && let Err(error) = self.store().delete_snapshot(stored, &name, label, permit).await
            {
                tracing::info!(volume = stored.config.name, %error, "the next deploy deletes an old snapshot");
            }
        }
    }

    /// Takes a deploy's snapshot again, for a task that is about to start with these mounts. The snapshot then has all that the
    /// task before it wrote. Only the first task of the deploy does that, because it may damage the data.
    pub async fn renew_deploy_snapshot(&self, label: &str, mounts: &[Mount]) {
        // Other tasks of the deploy wait here until the snapshot is taken.
        let mut last = self.0.snapshots.lock().await;
        let written = mounts.iter().filter(|mount| mount.kind == Kind::Volume && !mount.read_only);
        let mut volumes: Vec<Stored> = Vec::new();
        for stored in written.filter_map(|mount| self.store().stored(&mount.source)) {
            let file = stored.dir.join(RENEWABLE);
            let is_renewable = std::fs::read(&file).is_ok_and(|noted| noted == label.as_bytes());
            if is_renewable && disk::remove_file(&file).is_ok() {
                volumes.push(stored);
            }
        }
        if volumes.is_empty() {
            return;
        }

        let volumes: Vec<&Stored> = volumes.iter().collect();
        if let Err(fault) = self.replace_deploy_snapshot(&mut last, &volumes, label).await {
            let name = &volumes[0].config.name;
            let summary =
                format!("snapshot {name}@{label} lacks what was written after its deploy began: {fault}");
            problems::incident(&subject(name), summary);
        }
    }

    async fn replace_deploy_snapshot(
        &self,
        last: &mut u64,
        volumes: &[&Stored],
        label: &str,
    ) -> Result<(), Fault> {
        for stored in volumes {
            // After a power cut the file must not be back, or a damaged volume would replace the snapshot.
            tool::sync_file(&stored.dir).await?;
        }
        let renewed = self.take_deploy_snapshot(last, volumes, label).await?;

        for stored in volumes {
            self.delete_deploy_snapshots(stored, label, &renewed).await;
        }
        Ok(())
    }

    /// Deletes the snapshots with this label but the one that is named `kept` on the disk. One that is being read stays.
    pub(super) async fn delete_deploy_snapshots(&self, stored: &Stored, label: &str, kept: &str) {
        let names = of_deploys(stored).into_iter().map(|(name, _)| name);
        let earlier: Vec<String> =
            names.filter(|name| snapshot_name::label(name) == Some(label) && name != kept).collect();

        if let Some(permit) = node::outdated_snapshot(node::Snapshot { is_of_user: false, is_needed: false })
            && let Err(error) = self.store().delete_automatic_snapshots(stored, &earlier, permit).await
        {
            tracing::info!(volume = stored.config.name, %error, "a snapshot that was taken again stays");
        }
    }

    /// Deletes what a crash has left of a volume's snapshots, once. The volume is mounted.
    pub(super) async fn sweep_snapshots(&self, stored: &Stored) {
        let name = &stored.config.name;
        if self.remember(name, |memory| std::mem::replace(&mut memory.is_swept, true)) {
            return;
        }

        self.0.new_deploy_snapshot.notify_one();
        if let Err(error) = stored.snapshots().trees().sweep().await {
            tracing::warn!(volume = name, %error, "cannot delete an unfinished snapshot");
        }
    }

    /// Deletes the snapshots of deploys from volumes that are short of room, oldest first. It sleeps while there are none.
    pub(super) async fn keep_room_beside_deploy_snapshots(&self) {
        loop {
            let mut volumes = self.store().marked();
            volumes.retain(|it| {
                it.mark.is_some_and(|mark| mark.role == Role::Live) && !of_deploys(it).is_empty()
            });

            let mut summaries = Vec::new();
            for stored in volumes.iter().filter(|stored| is_short_of_room(stored)) {
                summaries.extend(self.evict_deploy_snapshot(stored).await);
            }
            problems::set("room for snapshots", summaries);

            if volumes.is_empty() {
                self.0.new_deploy_snapshot.notified().await;
            } else {
                tokio::time::sleep(ROOM_POLL).await;
            }
        }
    }

    /// For a volume that is short of room. Returns what a user can do if its oldest snapshot has to stay.
    async fn evict_deploy_snapshot(&self, stored: &Stored) -> Option<String> {
        let (name, snapshot) = of_deploys(stored).into_iter().next()?;
        let volume = &stored.config.name;
        let label = snapshot_name::label(&name)?;
        let has_worked = !self.assignment(volume)?.keeps_deploy_snapshots;

        let Some(permit) = node::evict_deploy_snapshot(snapshot, true, has_worked) else {
            let remedy = match stored.image.size() {
                _ if has_worked => {
                    format!("if the last deploy is fine: ctl volume snapshot rm {volume}@{label}")
                }
                Some(size) => {
                    format!("a deploy has failed since, so: ctl volume resize {volume} {}m", size >> 19)
                }
                None => "a deploy has failed since, so free some of the disk".to_owned(),
            };
            return Some(format!(
                "volume {volume} is short of room, and keeps a snapshot of a deploy; {remedy}"
            ));
        };

        if self.store().delete_snapshot(stored, &name, label, permit).await.is_ok() {
            let summary =
                format!("snapshot {volume}@{label} was deleted, because its volume was short of room");
            problems::incident(&subject(volume), summary);
            // The next look is to see the room that this one has freed.
            let _ = stored.snapshots().reclaim().await;
        }
        None
    }
}
