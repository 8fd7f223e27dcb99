//! The part of a node that keeps a copy, or is the target of a move. The first volume of a group fetches all of it, round by
//! round.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use agent_engine::image::Reference;
use agent_engine::storage::rsync::Mirror;
use agent_engine::storage::{Error, tool};
use agent_engine::volume::{Mark, Role as MarkRole, Stored};
use agent_node::error::of_service_image;
use agent_task::volume as rules;
use agent_task::volume::{OnDisk, Step};
use container_spec::mount::cluster::NO_ROOM;
use data_gate::{Permit, node};
use proto::v1::volume_assignment::Role;
use proto::v1::volume_report::Kind;
use proto::v1::{MoveImage, OpenVolumesRequest, OpenedVolume, PeerNode, VolumeAssignment, VolumeReport};
use tokio_util::task::AbortOnDropHandle;

use super::controllers::report;
use super::copy_age::{self, Current};
use super::pull::{Client, Remote};
use super::{Assigned, ClusterVolumes, Fault, on_disk, snapshot_name};

const RETRY: Duration = Duration::from_millis(500);
const BUSY_RETRY: Duration = Duration::from_millis(50);
/// Until a copy that has failed is tried again, at most.
const FAILED_RETRY: Duration = Duration::from_secs(30);
/// How long tasks stay stopped for a source that cannot be reached.
const MAX_SILENCE: Duration = Duration::from_secs(15);
/// A pass that is quicker is short enough to stop the tasks for.
const SHORT_PASS: Duration = Duration::from_millis(500);
const MAX_PASSES: u32 = 8;
/// A round gets this long to catch up before its copy counts as behind.
const MIN_ROUND: Duration = Duration::from_secs(5);
/// Until an image that a copy lacks is asked for again. Registries count pulls.
const IMAGE_RETRY: Duration = Duration::from_secs(300);
/// The file that says which attempt of a move is complete on this disk. Another pass could only damage it.
const SYNCED: &str = "synced";

/// The state of a copy that is kept from round to round.
#[derive(Default)]
pub(crate) struct Puller {
    /// For which volume, epoch and copy number.
    of: (u64, u64, u64),
    /// The disk was compared with what the controllers know of it.
    is_compared: bool,
    client: Option<Client>,
    mirrors: BTreeMap<String, Mirror>,
    /// The last round of a copy began then.
    began: Option<Instant>,
    /// The snapshot that it brought.
    newest: String,
    failing_since: Option<Instant>,
    /// Fetches the images that the tasks would need after a failover.
    images: Option<AbortOnDropHandle<()>>,
}

fn reports(group: &[Assigned], kind: Kind, fill: impl Fn(&mut VolumeReport)) -> Vec<VolumeReport> {
    let mut reports: Vec<VolumeReport> = group.iter().map(|assigned| report(assigned, kind)).collect();
    reports.iter_mut().for_each(fill);
    reports
}

fn copied(assigned: &Assigned, current: &Current) -> VolumeReport {
    let age_ms = u64::try_from(current.age.as_millis()).unwrap_or(u64::MAX);
    VolumeReport { snapshot: current.snapshot.clone(), age_ms, ..report(assigned, Kind::Copied) }
}

fn max_age(assigned: &Assigned) -> Option<Duration> {
    Some(Duration::from_millis(assigned.max_copy_age_ms)).filter(|limit| !limit.is_zero())
}

fn behind(assigned: &Assigned, limit: Duration) -> VolumeReport {
    let error =
        format!("it is more than {} s behind: the link or a disk is slower than the writes", limit.as_secs());
    VolumeReport { error, ..report(assigned, Kind::Copied) }
}

impl ClusterVolumes {
    /// One turn; answers when the next one is due.
    pub(super) async fn pull(&self, assigned: &Assigned, puller: &mut Puller) -> Option<Duration> {
        let members = assigned.group.iter().filter_map(|name| self.assignment(name));
        let group: Vec<Assigned> = members.filter(|member| member.role() == Role::Copy).collect();
        if group.first().is_none_or(|first| first.name != assigned.name) {
            // It may become the first without a change of its own.
            return Some(FAILED_RETRY);
        }
        let of = (assigned.id, assigned.epoch, assigned.copy_number);
        if puller.of != of {
            *puller = Puller { of, ..Puller::default() };
        }
        let turn = async {
            if !puller.is_compared {
                self.withdraw_missing_snapshots(&group).await?;
                puller.is_compared = true;
            }

            match &assigned.r#move {
                _ if !assigned.is_holder_ready => self.tell_age(&group).await.map(|()| None),
                None => self.update_copy(&group, puller).await,
                Some(moving) if moving.is_finishing => self.finish(&group, puller).await.map(|()| None),
                Some(moving) if moving.is_precopied => Ok(None),
                Some(_) => self.precopy(&group, puller).await.map(|()| None),
            }
        };
        let outcome = tokio::select! {
            outcome = Box::pin(turn) => outcome,
            () = self.changed(assigned, rules::is_same_transfer) => return Some(Duration::ZERO),
        };
        match outcome {
            Ok(pause) => {
                puller.failing_since = None;
                pause
            }
            Err(Fault::Busy(_)) => Some(BUSY_RETRY),
            Err(fault) => Some(self.failed(&group, puller, &fault).await),
        }
    }

    async fn failed(&self, group: &[Assigned], puller: &mut Puller, fault: &Fault) -> Duration {
        let first = &group[0];
        tracing::info!(volume = first.name, %fault, "cannot fetch a volume");
        puller.client = None;
        puller.began = None;

        // Restored controllers know no copy, and take a lost holder for alive for a while.
        let is_unknown = first.r#move.is_none() && group.iter().any(|member| member.snapshot.is_empty());
        if is_unknown
            && fault.is_interruption()
            && let Err(fault) = self.tell_age(group).await
        {
            tracing::info!(volume = first.name, %fault, "cannot tell the age of a copy");
        }

        let is_lasting = puller.failing_since.get_or_insert_with(Instant::now).elapsed() > MAX_SILENCE;
        let kind = match &first.r#move {
            _ if fault.is_interruption() && !is_lasting => return RETRY,
            Some(moving) if fault.is_interruption() && moving.is_finishing => Kind::Interrupted,
            Some(_) if fault.is_interruption() => return RETRY,
            Some(_) => Kind::MoveFailed,
            None => Kind::Copied,
        };
        let error = match fault {
            Fault::Storage(error) if error.is_full() => NO_ROOM.to_owned(),
            Fault::NoRoom(refusal) => format!("{NO_ROOM}: {refusal}"),
            other => other.to_string(),
        };
        self.report(reports(group, kind, |report| report.error.clone_from(&error))).await;
        if kind != Kind::Copied {
            *puller = Puller::default();
        }
        Duration::from_millis(first.copy_interval_ms).clamp(RETRY, FAILED_RETRY)
    }

    /// A disk that was put back from a snapshot lacks what this node has reported since. No failover may count on that.
    async fn withdraw_missing_snapshots(&self, group: &[Assigned]) -> Result<(), Fault> {
        for member in group.iter().filter(|member| !member.snapshot.is_empty()) {
            let mut snapshots = Vec::new();
            if let Some(stored) = self.store().stored(&member.name).filter(|stored| stored.is_image) {
                self.store().mount_image(&member.name).await?;
                snapshots = stored.snapshots().list().await?;
            }

            if !snapshots.contains(&member.snapshot) {
                self.report(vec![report(member, Kind::Copied)]).await;
            }
        }
        Ok(())
    }

    /// An unchanged volume is not reported, so only this node knows how little a failover would lose.
    async fn tell_age(&self, group: &[Assigned]) -> Result<(), Fault> {
        let mut all = Vec::new();
        // A higher epoch in a name is from a former group, and does not tell when the snapshot was taken.
        let highest_epoch = group.iter().map(|member| member.epoch).max().unwrap_or_default();
        for member in group {
            let Some(stored) = self.store().stored(&member.name).filter(|stored| stored.is_image) else {
                continue;
            };
            self.store().mount_image(&member.name).await?;
            let snapshots = stored.snapshots().list().await?;
            // After a failover to another copy, this one may have what is no part of the volume any more.
            let is_of_this_epoch = stored.mark.is_some_and(|mark| mark.epoch == member.epoch);
            let by_name = |snapshot: &String| Current {
                snapshot: snapshot.clone(),
                age: Duration::from_millis(
                    agent_base::now_ms().saturating_sub(snapshot_name::time(snapshot)),
                ),
            };
            let noted = copy_age::read(&stored).filter(|noted| snapshots.contains(&noted.snapshot));
            let current =
                noted.or_else(|| snapshots.last().filter(|_| member.snapshot.is_empty()).map(by_name));
            let counts = |current: &Current| {
                is_of_this_epoch
                    && ((member.epoch..=highest_epoch).contains(&snapshot_name::epoch(&current.snapshot))
                        || current.snapshot == member.snapshot)
            };
            all.extend(current.filter(counts).map(|current| copied(member, &current)));
        }
        self.report(all).await;
        Ok(())
    }

    /// Tells the controllers once a copy is too old, and never returns.
    async fn watch_age(&self, group: &[Assigned]) -> std::convert::Infallible {
        if let Some(limit) = group.iter().filter_map(max_age).min() {
            let current_at =
                self.remember(&group[0].name, |memory| memory.current_at).unwrap_or_else(Instant::now);
            tokio::time::sleep(limit.saturating_sub(current_at.elapsed()).max(MIN_ROUND)).await;
            self.report(group.iter().map(|member| behind(member, limit)).collect()).await;
        }
        std::future::pending().await
    }

    /// In the background, since a registry that hangs must not hold the copy back.
    fn keep_images(&self, group: &[Assigned], puller: &mut Puller) {
        if puller.images.as_ref().is_some_and(|fetching| !fetching.is_finished()) {
            return;
        }
        let this = self.clone();
        let group = group.to_vec();
        puller.images = Some(AbortOnDropHandle::new(tokio::spawn(async move {
            let images: Vec<&MoveImage> = group.iter().flat_map(|member| &member.images).collect();
            if let Err(fault) = this.fetch_images(&group[0], &images).await {
                tracing::warn!(volume = group[0].name, %fault, "the tasks of a volume could not start on this copy");
                tokio::time::sleep(IMAGE_RETRY).await;
            }
        })));
    }

    async fn update_copy(&self, group: &[Assigned], puller: &mut Puller) -> Result<Option<Duration>, Fault> {
        let interval = Duration::from_millis(
            group.iter().map(|member| member.copy_interval_ms).min().unwrap_or_default(),
        );
        puller.mirrors.clear();
        self.keep_images(group, puller);
        if puller.began.is_none_or(|began| began.elapsed() >= interval) {
            let began = Instant::now();
            tokio::select! {
                done = Box::pin(self.round(group, puller, false)) => done?,
                never = self.watch_age(group) => match never {},
            };
            puller.began = Some(began);
        }
        Ok(Some(puller.began.map_or(Duration::ZERO, |began| interval.saturating_sub(began.elapsed()))))
    }

    async fn precopy(&self, group: &[Assigned], puller: &mut Puller) -> Result<(), Fault> {
        let images: Vec<&MoveImage> =
            group.iter().flat_map(|member| &member.r#move).flat_map(|moving| &moving.images).collect();
        self.fetch_images(&group[0], &images).await?;
        // What an earlier move has left may have been deleted since.
        puller.mirrors.retain(|name, _| self.store().stored(name).is_some());
        let mut before = Duration::MAX;
        for _ in 0..MAX_PASSES {
            let began = Instant::now();
            self.round(group, puller, false).await?;
            let took = began.elapsed();
            if took < SHORT_PASS || took > before / 4 * 3 {
                break;
            }
            before = took;
        }
        self.report(reports(group, Kind::Precopied, |_| ())).await;
        Ok(())
    }

    /// A volume must not go where its tasks cannot follow.
    async fn fetch_images(&self, first: &Assigned, images: &[&MoveImage]) -> Result<(), Fault> {
        let source = [PeerNode {
            node_id: first.holder_id.clone(),
            address: first.holder_address.clone(),
            has_image: true,
        }];
        for wanted in images {
            let image: Reference =
                wanted.image.parse().map_err(|error| Fault::refused(format!("{error}")))?;
            let fetched = Box::pin(self.0.fetcher.ensure_for_task(
                &image,
                wanted.auth.as_ref(),
                &source,
                &wanted.grant,
            ))
            .await;
            fetched.map_err(|error| {
                Fault::refused(format!("the target cannot get an image: {}", of_service_image(&error)))
            })?;
        }
        Ok(())
    }

    async fn finish(&self, group: &[Assigned], puller: &mut Puller) -> Result<(), Fault> {
        let first = &group[0];
        let attempt = format!("{} {} {}:", first.id, first.epoch, report(first, Kind::Synced).attempt);
        let note = |stored: Stored| stored.dir.join(SYNCED);
        let noted =
            self.store().stored(&first.name).and_then(|stored| std::fs::read_to_string(note(stored)).ok());
        let snapshot =
            match noted.as_deref().and_then(|noted| noted.strip_prefix(&attempt)?.strip_suffix('\n')) {
                Some(snapshot) => snapshot.to_owned(),
                None => {
                    let snapshot = self.round(group, puller, true).await?;
                    let path = self.store().stored(&first.name).map(note).unwrap_or_default();
                    std::fs::write(&path, format!("{attempt}{snapshot}\n"))
                        .map_err(Error::host("write", &path))?;
                    tool::sync_file(&path).await?;
                    snapshot
                }
            };
        let fill = |report: &mut VolumeReport| {
            if self.store().stored(&report.name).is_some_and(|stored| stored.is_image) {
                report.snapshot.clone_from(&snapshot);
            }
        };
        self.report(reports(group, Kind::Synced, fill)).await;
        Ok(())
    }

    /// Brings all volumes to one state of their source, and answers the snapshot that the images have of it.
    async fn round(&self, group: &[Assigned], puller: &mut Puller, is_final: bool) -> Result<String, Fault> {
        let first = &group[0];
        if group.iter().any(|member| {
            rules::step(on_disk(self.store().stored(&member.name).as_ref()), member) != Step::Done
        }) {
            return Err(Fault::Busy(String::new()));
        }
        let _permit = if is_final { None } else { self.0.transfers.acquire().await.ok() };
        let client = match puller.client.clone() {
            Some(client) => client,
            None => puller.client.insert(self.dial(&first.holder_id, &first.holder_address).await?).clone(),
        };
        let mut request = OpenVolumesRequest::default();
        for member in group {
            request.volumes.push(self.wanted(rules::claim(member, is_final)).await?);
        }

        let began = Instant::now();
        let opened = client.clone().open_volumes(request).await?.into_inner().volumes;
        if !opened.iter().map(|volume| &volume.name).eq(group.iter().map(|member| &member.name)) {
            return Err(Fault::refused("the other node answered about other volumes"));
        }
        if opened.iter().any(|volume| volume.is_behind_caller) {
            for (member, _) in group.iter().zip(&opened).filter(|(_, opened)| opened.is_behind_caller) {
                self.keep_newer_copy(member).await?;
            }
            return Err(Fault::Busy(String::new()));
        }

        for (member, opened) in group.iter().zip(&opened) {
            let progress = self.remember(&member.name, |memory| Arc::clone(&memory.progress));
            progress.received.store(0, Ordering::Relaxed);
            progress.expected.store(opened.expected_bytes, Ordering::Relaxed);
            let remote = Remote { client: client.clone(), claim: rules::claim(member, is_final), progress };
            self.using(member, Box::pin(self.fetch(member, opened, &remote, puller, is_final))).await?;
        }
        if opened.iter().any(|volume| volume.is_resumed) {
            return Err(Fault::Busy(String::new()));
        }
        puller.newest = opened.iter().find_map(|volume| volume.snapshots.last()).cloned().unwrap_or_default();
        let mut copies: Vec<Assigned> =
            group.iter().filter_map(|member| self.assignment(&member.name)).collect();
        copies.retain(|copy| copy.copy_interval_ms != 0);
        copies.retain(|copy| {
            group.iter().any(|member| member.name == copy.name && rules::is_same_part(member, copy))
        });
        copies.iter().for_each(|copy| self.remember(&copy.name, |memory| memory.current_at = Some(began)));
        let is_news = copies.iter().any(|copy| copy.snapshot != puller.newest || !copy.error.is_empty());
        if !is_final && !puller.newest.is_empty() {
            let current = Current { snapshot: puller.newest.clone(), age: began.elapsed() };
            copies
                .iter()
                .filter_map(|copy| self.store().stored(&copy.name))
                .for_each(|stored| copy_age::write(&stored, &current));
            let late = copies
                .iter()
                .filter_map(|copy| Some(behind(copy, max_age(copy).filter(|limit| current.age > *limit)?)));
            let all = copies.iter().map(|copy| copied(copy, &current)).chain(late).collect();
            if is_news {
                self.report(all).await;
            }
        }
        Ok(puller.newest.clone())
    }

    async fn fetch(
        &self,
        assigned: &Assigned,
        opened: &OpenedVolume,
        remote: &Remote,
        puller: &mut Puller,
        is_final: bool,
    ) -> Result<(), Fault> {
        let stored = self.prepare_copy(opened, mark(assigned, MarkRole::Copy)).await?;
        if !stored.is_image {
            let mirror = puller
                .mirrors
                .entry(assigned.name.clone())
                .or_insert_with(|| Mirror::new(stored.data.clone()));
            return self.fetch_files(remote, &stored, mirror, opened, is_final).await;
        }

        match self.fetch_snapshots(remote, &stored, opened, is_final).await {
            Err(Fault::Storage(error)) if error.is_full() => {
                return self.make_room(assigned, &stored, error).await;
            }
            other => other?,
        }

        if is_final || opened.is_resumed || opened.snapshots.is_empty() {
            return Ok(());
        }
        let permit_for = |name: &str| outdated_on_copy(name, &opened.snapshots, assigned);
        Ok(self.store().prune_snapshots(&stored, permit_for).await?)
    }

    /// An image may have no room for a whole snapshot beside the old ones. They go once the controllers no longer count on them.
    async fn make_room(&self, assigned: &Assigned, stored: &Stored, error: Error) -> Result<(), Fault> {
        let is_of_image = match &error {
            Error::Host { path, .. } => path.starts_with(stored.image.root()),
            other => matches!(other, Error::Tool { .. }),
        };
        if !is_of_image || stored.snapshots().list().await?.is_empty() {
            return Err(error.into());
        }
        self.report(vec![report(assigned, Kind::Copied)]).await;
        self.changed(assigned, |now, _| !now.snapshot.is_empty()).await;

        let now = self.assignment(&assigned.name);
        let is_given_up =
            now.is_some_and(|now| rules::is_same_part(&now, assigned) && now.snapshot.is_empty());
        if let OnDisk::Cluster { id, epoch, is_live } = on_disk(self.store().stored(&assigned.name).as_ref())
            && let Some(permit) = node::restart_copy(node::Data { id, epoch, is_live }, is_given_up)
        {
            self.store().prune_snapshots(stored, |_| Some(permit)).await?;
            stored.snapshots().reclaim().await?;
        }
        Err(Fault::Busy(String::new()))
    }
}

pub(crate) fn mark(assigned: &VolumeAssignment, role: MarkRole) -> Mark {
    Mark { id: assigned.id, epoch: assigned.epoch, role, needs_lease: false, is_plain: assigned.is_plain }
}

/// Permits deleting a snapshot of a copy that its volume has not `listed`, and that no failover could start from.
fn outdated_on_copy(snapshot: &str, listed: &[String], assigned: &VolumeAssignment) -> Option<Permit> {
    let is_listed = listed.iter().any(|name| name == snapshot);
    let has_label = snapshot_name::label(snapshot).is_some();
    let may_be_promoted =
        assigned.copy_interval_ms != 0 && !has_label && rules::copy_keeps(snapshot, &assigned.snapshot);

    node::outdated_snapshot(node::Snapshot {
        is_of_user: has_label && is_listed,
        is_needed: is_listed || may_be_promoted,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_what_its_volume_lists_and_what_a_failover_could_start_from() {
        let [old, known, newer, newest] = [1, 2, 3, 4].map(|time| snapshot_name::new(1, time, ""));
        let [kept, removed] = ["kept", "removed"].map(|label| snapshot_name::new(1, 3, label));
        let listed = [kept.clone(), newest.clone()];
        let copy = VolumeAssignment { copy_interval_ms: 1000, snapshot: known.clone(), ..Default::default() };

        for name in [&known, &newer, &newest, &kept] {
            assert_eq!(outdated_on_copy(name, &listed, &copy), None, "{name}");
        }
        for name in [&old, &removed] {
            assert!(outdated_on_copy(name, &listed, &copy).is_some(), "{name}");
        }

        let target_of_move = VolumeAssignment { copy_interval_ms: 0, ..copy };
        assert!(outdated_on_copy(&newer, &listed, &target_of_move).is_some());
    }
}
