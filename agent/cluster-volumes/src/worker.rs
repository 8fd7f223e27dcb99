//! The worker of one volume: makes the disk what is assigned, one step at a time, and then plays the node's part.

use std::sync::Arc;
use std::time::Duration;

use agent_base::problems;
use agent_engine::volume::{Mark, Origin, Role as MarkRole, Stored, VolumeError};
use agent_task::volume as rules;
use agent_task::volume::Step;
use data_gate::{Command, Permit, Policy, Reason};
use proto::v1::volume_assignment::{Pending, Role};
use proto::v1::volume_report::Kind;
use proto::v1::{VolumeAssignment, VolumeReport};
use tracing::{info, warn};

use super::controllers::report;
use super::repository::{self, retention};
use super::round::Puller;
use super::{
    ClusterVolumes, Fault, POLL, conversion_source, deploy_snapshot, freeze, holder, old_disk, on_disk,
};
use crate::round::mark;

/// Until a step that has failed is tried again.
const RETRY: Duration = Duration::from_secs(10);

/// Ends the problems that only the node with a volume's live data can have, or mend.
fn clear_problems(name: &str) {
    let subjects = [
        repository::damage_subject(name),
        retention::subject(name),
        holder::size_subject(name),
        old_disk::subject(name),
        freeze::subject(name),
        deploy_snapshot::subject(name),
    ];
    for subject in subjects {
        problems::clear(&subject);
    }
}

impl ClusterVolumes {
    /// Returns when the volume is no longer assigned.
    pub(super) async fn work(&self, name: &str) {
        let mut puller = Puller::default();
        let mut backups = super::backup::Schedule::default();
        while let Some(assigned) = self.assignment(name) {
            if assigned.role() != Role::Holder {
                clear_problems(name);
            }

            let outcome = match Box::pin(self.take_steps(&assigned)).await {
                Ok(()) if assigned.role() == Role::Holder => {
                    Box::pin(self.hold(&assigned, &mut backups)).await
                }
                Ok(()) if assigned.role() == Role::Copy => {
                    Ok(Box::pin(self.pull(&assigned, &mut puller)).await)
                }
                Ok(()) => {
                    self.report_trash_now(name).await;
                    self.report(vec![report(&assigned, Kind::Cleaned)]).await;
                    Ok(None)
                }
                Err(fault) => Err(fault),
            };
            let error =
                outcome.as_ref().err().filter(|fault| !matches!(fault, Fault::Busy(_))).map(Fault::to_string);
            let known = self.remember(name, |memory| std::mem::replace(&mut memory.error, error.clone()));
            if let Some(error) = error {
                if known.as_ref() != Some(&error) {
                    warn!(volume = name, error, "cannot serve a volume");
                }
                self.report(vec![failure(&assigned, error)]).await;
            }
            let pause = match outcome {
                Ok(pause) => pause.unwrap_or(Duration::MAX),
                Err(Fault::Busy(_)) => 5 * POLL,
                Err(_) => RETRY,
            };
            let is_same = |now: &VolumeAssignment, was: &VolumeAssignment| {
                VolumeAssignment { error: was.error.clone(), ..now.clone() } == *was
            };
            tokio::select! {
                _ = tokio::time::timeout(pause, self.changed(&assigned, is_same)) => {}
                () = self.removed_here(name), if outcome.is_ok() && assigned.role() == Role::Holder => {}
            }
        }
        clear_problems(name);
    }

    /// Returns when somebody has removed a volume on this node.
    async fn removed_here(&self, name: &str) {
        let mut changes = self.store().changes();
        while self.store().stored(name).is_some_and(|stored| stored.mark.is_some())
            && changes.changed().await.is_ok()
        {}
    }

    async fn take_steps(&self, assigned: &VolumeAssignment) -> Result<(), Fault> {
        self.keep_copy_of_lost_volume(assigned).await?;

        let name = &assigned.name;
        let next = || rules::step(on_disk(self.store().stored(name).as_ref()), assigned);
        if next() == Step::Done {
            return Ok(());
        }
        let data = self.remember(name, |memory| Arc::clone(&memory.data));
        let _alone = data.write().await;
        if assigned.pending() == Pending::Replace {
            // Before anything makes way for it.
            let replacement = self.store().stored(&assigned.replacement).ok_or_else(|| {
                Fault::refused("the data that was to replace it is gone; see `ctl volume adopt`")
            })?;
            self.check_unused(&assigned.replacement).await?;
            Box::pin(self.finish_conversion(assigned, &replacement)).await?;
        }
        loop {
            let step = next();
            match (step, self.store().stored(name)) {
                (Step::Done, _) => return Ok(()),
                (Step::Refuse(why), _) => return Err(Fault::refused(why)),
                (Step::Missing, _) => {
                    if *self.0.knows_disks.borrow() {
                        self.report_trash_now(name).await;
                        self.report(vec![report(assigned, Kind::Missing)]).await;
                    }
                    return Err(Fault::refused("its data is missing on the node"));
                }
                (Step::Replace, _) => self.replace(assigned, permit(step, None, assigned)?).await?,
                (Step::Create, _) => tokio::select! {
                    created = Box::pin(self.create(assigned)) => created?,
                    () = self.changed(assigned, rules::is_same_part) => return Err(Fault::Busy(String::new())),
                },
                (step, Some(stored)) => self.take_step(step, assigned, stored).await?,
                (_, None) => return Err(Fault::Busy(String::new())),
            }
            info!(volume = name, epoch = assigned.epoch, ?step, "a volume took a step");
        }
    }

    async fn take_step(&self, step: Step, assigned: &VolumeAssignment, stored: Stored) -> Result<(), Fault> {
        let name = &assigned.name;
        let store = self.store();
        if step == Step::Adopt {
            return Ok(store.set_mark(name, Some(mark(assigned, MarkRole::Live))).await?);
        }

        self.retire(&stored).await?;
        if stored.is_image && step != Step::Delete && stored.dir.exists() {
            store.mount_image(name).await?;
        }
        if step == Step::SetAside {
            return self.set_aside(&stored).await;
        }

        // All other steps cost data.
        let permit = permit(step, Some(&stored), assigned)?;
        let is_handed_over = permit.reason() == Reason::Policy(Policy::HandedOver);
        match step {
            Step::Promote => {
                if stored.is_image {
                    check_has_snapshot(&stored, &assigned.snapshot).await?;
                    store.promote_snapshot(&stored, &assigned.snapshot, permit).await?;
                }
                let needs_lease = assigned.lease_ms != 0;
                store.set_mark(name, Some(Mark { needs_lease, ..mark(assigned, MarkRole::Live) })).await?;
            }
            Step::Demote => {
                store.set_mark(name, Some(mark(assigned, MarkRole::Copy))).await?;
                store.delete_live_data(&stored, permit).await?;
            }
            Step::Trash => self.move_to_trash(&stored, assigned, permit).await?,
            // The snapshots of a plain directory have not moved with it.
            Step::Delete
                if is_handed_over && !stored.is_image && !stored.snapshots().list().await?.is_empty() =>
            {
                store.move_to_trash(name, Origin::Replaced, permit).await?;
            }
            Step::Delete => store.delete(name, permit).await?,
            _ => return Err(Fault::NotPermitted(name.clone())),
        }
        Ok(())
    }

    /// Lets no container start on live data that is no longer this node's, and waits for those that run.
    pub(super) async fn retire(&self, stored: &Stored) -> Result<(), Fault> {
        let name = &stored.config.name;
        if let Some(live) = stored.mark.filter(|mark| mark.role == MarkRole::Live) {
            self.store().set_mark(name, Some(Mark { role: MarkRole::Sealed, ..live })).await?;
        }
        self.check_unused(name).await
    }

    /// Tasks are stopped by the controllers; other containers by nobody.
    pub(super) async fn check_unused(&self, name: &str) -> Result<(), Fault> {
        let running = self.0.engine.running_with(name).await;
        match running.iter().find(|container| container.config.task.is_none()) {
            Some(other) => {
                Err(Fault::refused(format!("container {} uses volume {name}; stop it", other.name)))
            }
            None if running.is_empty() => Ok(()),
            None => Err(Fault::Busy(format!("the tasks of volume {name} have not stopped yet"))),
        }
    }

    /// The name is free by now: what had it has gone to the trash, or was set aside.
    async fn replace(&self, assigned: &VolumeAssignment, _permit: Permit) -> Result<(), Fault> {
        let mut labels =
            self.store().stored(&assigned.replacement).map(|stored| stored.config.labels).unwrap_or_default();
        labels.remove(container_spec::task::SLOT_LABEL);
        labels.remove(agent_engine::volume::COPIED_AT_LABEL);
        labels.extend(assigned.labels.clone());
        let mark = Mark { needs_lease: assigned.lease_ms != 0, ..mark(assigned, MarkRole::Live) };
        self.store().rename(&assigned.replacement, &assigned.name, Some(mark), Some(labels)).await?;

        self.0.new_deploy_snapshot.notify_one();

        match self.store().stored(&assigned.name).filter(conversion_source::is_conversion) {
            Some(converted) => Ok(conversion_source::Source::remove(&converted)?),
            None => Ok(()),
        }
    }

    /// A copy goes to the trash in its newest complete state, if it has one.
    async fn move_to_trash(
        &self,
        stored: &Stored,
        assigned: &VolumeAssignment,
        permit: Permit,
    ) -> Result<(), Fault> {
        let name = &stored.config.name;
        let store = self.store();

        if stored.mark.is_some_and(|mark| mark.role == MarkRole::Copy) {
            let has_image = stored.is_image && stored.dir.exists();
            let snapshots = if has_image { stored.snapshots().list().await? } else { Vec::new() };
            match snapshots.last() {
                Some(newest) => store.promote_snapshot(stored, newest, self.unfinished(name)?).await?,
                None => return Ok(store.delete(name, self.unfinished(name)?).await?),
            }
        }

        let is_converted =
            store.stored(&assigned.replacement).is_some_and(|it| conversion_source::is_conversion(&it));
        let origin = if permit.reason() != Reason::Command(Command::Replace) {
            Origin::Removed
        } else if assigned.pending() == Pending::Replace && !is_converted {
            store.origin_when_replaced_by(&assigned.replacement)
        } else {
            Origin::Replaced
        };

        let moved = store.move_to_trash(name, origin, permit).await;
        if matches!(moved, Err(VolumeError::NoRoomForTrash { .. })) {
            // For the next attempt.
            self.0.engine.free_all_but_trash().await;
        }
        Ok(moved?)
    }

    async fn set_aside(&self, stored: &Stored) -> Result<(), Fault> {
        let name = &stored.config.name;
        let Some(mark) = stored.mark else { return Ok(()) };
        let kept = self.store().set_aside(name, mark, None).await?;
        warn!(
            volume = name,
            kept, "another node has taken a volume over; what this one had is kept under another name"
        );
        Ok(())
    }
}

async fn check_has_snapshot(copy: &Stored, snapshot: &str) -> Result<(), Fault> {
    if copy.snapshots().list().await?.iter().any(|name| name == snapshot) {
        return Ok(());
    }
    Err(Fault::refused(format!(
        "this node's copy has no complete snapshot {snapshot}, as when a server is put back from a snapshot; take its backup: ctl \
         backup restore --volume {}",
        copy.config.name
    )))
}

fn permit(step: Step, stored: Option<&Stored>, assigned: &VolumeAssignment) -> Result<Permit, Fault> {
    rules::permit(step, on_disk(stored), assigned).ok_or_else(|| Fault::NotPermitted(assigned.name.clone()))
}

fn failure(assigned: &VolumeAssignment, error: String) -> VolumeReport {
    let kind = match assigned.role() {
        Role::Holder => Kind::Held,
        Role::Copy if assigned.r#move.is_some() => Kind::MoveFailed,
        Role::Copy => Kind::Copied,
        Role::Remove => Kind::Cleaned,
    };
    VolumeReport { error, ..report(assigned, kind) }
}
