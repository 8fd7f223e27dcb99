//! Takes snapshots of the volumes that this node holds, and finds them by the names that users know.

use agent_engine::storage::snapshots::Draft;
use agent_engine::volume::{Role, Stored};

use super::freeze::{self, Purpose};
use super::{ClusterVolumes, Fault, snapshot_name};

const MAX_SNAPSHOTS: usize = 100;
const MAX_LABEL_BYTES: usize = 100;

pub(crate) fn check_label(label: &str) -> Result<(), Fault> {
    if container_spec::mount::is_volume_name(label) && label.len() <= MAX_LABEL_BYTES {
        return Ok(());
    }
    Err(Fault::refused(format!(
        "a snapshot's name has 1 to {MAX_LABEL_BYTES} letters, digits, '_', '.' and '-'"
    )))
}

impl ClusterVolumes {
    /// The name for snapshots that are taken now. `last` is the time in the one before.
    pub(super) fn next_snapshot(last: &mut u64, existing: &[String], epoch: u64, label: &str) -> String {
        let newest = existing.iter().map(|name| snapshot_name::time(name)).max().unwrap_or_default();
        *last = agent_base::now_ms().max(newest + 1).max(*last + 1);
        // A volume may have left a group with a higher epoch. The controllers would ignore copies with a lower name.
        let epoch = existing.iter().map(|name| snapshot_name::epoch(name)).fold(epoch, u64::max);
        snapshot_name::new(epoch, *last, label)
    }

    /// Gives each of these volumes the snapshot `name`, at one instant. The caller holds the lock `snapshots`.
    pub(super) async fn take_snapshots(
        &self,
        volumes: &[&Stored],
        name: &str,
        purpose: Purpose,
    ) -> Result<(), Fault> {
        let mut drafts = Vec::new();
        for stored in volumes {
            drafts.push(stored.snapshots().draft(name).await?);
        }

        let is_atomic = drafts.len() == 1 && drafts.iter().all(Draft::is_atomic);
        let capture = Box::pin(futures::future::try_join_all(drafts.into_iter().map(Draft::capture)));
        let captured = if is_atomic {
            capture.await?
        } else {
            let names: Vec<String> = volumes.iter().map(|stored| stored.config.name.clone()).collect();
            let captured = self.while_frozen(&names, purpose, capture).await?;
            captured?
        };

        for snapshot in captured {
            snapshot.commit().await?;
        }
        Ok(())
    }

    /// Takes a snapshot for a user, and returns its name on the disk.
    pub(super) async fn snapshot(&self, volume: &str, label: &str) -> Result<String, Fault> {
        let (assigned, stored) = self.held(volume).await?;
        super::check_here(&stored)?;
        if !stored.can_have_snapshots() {
            let way_on = if assigned.size_bytes == 0 {
                format!(
                    "give it a size first: ctl volume convert {volume}{}",
                    freeze::size_option(&stored).await
                )
            } else {
                "its size takes effect when its tasks are replaced, as by `ctl service update --force SERVICE`".to_owned()
            };
            return Err(Fault::refused(format!(
                "volume {volume} is a plain directory, on a disk without reflinks; {way_on}"
            )));
        }
        check_label(label)?;

        let take = async {
            let mut last = self.0.snapshots.lock().await;
            let all = stored.snapshots().list().await?;
            let labels: Vec<&str> = all.iter().filter_map(|name| snapshot_name::label(name)).collect();
            if labels.contains(&label) {
                return Err(Fault::refused(format!("volume {volume} already has a snapshot {label}")));
            }
            if all.iter().filter(|name| is_of_user(name)).count() >= MAX_SNAPSHOTS {
                return Err(Fault::refused(format!(
                    "volume {volume} has {MAX_SNAPSHOTS} snapshots, the maximum; remove some"
                )));
            }
            self.check_stays(volume)?;

            let name = Self::next_snapshot(&mut last, &all, assigned.epoch, label);
            self.take_snapshots(&[&stored], &name, Purpose::Snapshot).await?;
            Ok(name)
        };
        self.using(&assigned, take).await
    }

    /// Fails for a volume that is leaving: a new snapshot would not be among those that move.
    pub(super) fn check_stays(&self, volume: &str) -> Result<(), Fault> {
        if self.store().stored(volume).and_then(|now| now.mark).is_some_and(|mark| mark.role == Role::Live) {
            return Ok(());
        }
        Err(Fault::refused(format!("volume {volume} is being moved; try again in a moment")))
    }

    /// The name on the disk of the snapshot with this label.
    pub(super) async fn find_snapshot(&self, stored: &Stored, label: &str) -> Result<String, Fault> {
        let all = stored.snapshots().list().await?;
        let found = all.into_iter().rfind(|name| snapshot_name::label(name) == Some(label));
        found.ok_or_else(|| Fault::NotFound(format!("volume {} has no snapshot {label}", stored.config.name)))
    }
}

fn is_of_user(name: &str) -> bool {
    snapshot_name::label(name).is_some() && !snapshot_name::is_of_deploy(name)
}

/// Fails if a move would leave snapshots of a user behind, as that of a plain directory does.
pub(crate) async fn check_snapshots_can_move(stored: &Stored) -> Result<(), Fault> {
    if stored.is_image {
        return Ok(());
    }
    let all = stored.snapshots().list().await?;
    let Some(label) = all.iter().find(|name| is_of_user(name)).and_then(|name| snapshot_name::label(name))
    else {
        return Ok(());
    };

    let name = &stored.config.name;
    Err(Fault::refused(format!(
        "volume {name} has no size, so its snapshots cannot move with it; remove them, such as {name}@{label}, or first: ctl volume \
         convert {name}{}",
        freeze::size_option(stored).await
    )))
}

#[test]
fn a_new_snapshot_sorts_last_after_its_volume_has_left_a_group_with_a_higher_epoch() {
    let existing = [snapshot_name::new(5, 1000, "")];
    assert!(ClusterVolumes::next_snapshot(&mut 0, &existing, 1, "") > existing[0]);
    assert_eq!(snapshot_name::epoch(&ClusterVolumes::next_snapshot(&mut 0, &existing, 6, "")), 6);
}
