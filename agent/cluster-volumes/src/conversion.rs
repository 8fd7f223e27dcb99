//! Copies a volume with its snapshots into a new image on the same node, while it is in use.
//!
//! `ctl volume convert` fills an entry of the trash in this way, and the controllers then replace the volume by it, as after a
//! restore. Once the tasks have stopped for that, the entry catches up with what they have written since.

use agent_base::problems;
use agent_engine::storage::rsync::Mirror;
use agent_engine::storage::snapshots::Snapshots;
use agent_engine::storage::{Error, image, tool};
use agent_engine::volume::{Mark, Role, Stored};
use container_spec::mount::cluster::Filesystem;
use data_gate::node;
use proto::v1::VolumeAssignment;

use super::conversion_source::Source;
use super::holder::too_small;
use super::round::mark;
use super::{ClusterVolumes, Fault, freeze, snapshot_name};

/// The label of the snapshots that a conversion takes to copy the live data.
const LABEL: &str = "before-convert";

/// Gives `target` the snapshots of `source` that users know, each as its difference from the one before.
pub(crate) async fn copy_snapshots(source: &Snapshots, target: &Snapshots) -> Result<(), Error> {
    let there = target.list().await?;
    let mut parent = None;

    for name in source.list().await?.into_iter().filter(|name| snapshot_name::label(name).is_some()) {
        if !there.contains(&name) {
            source.copy_to(target, &name, parent.as_deref()).await?;
        }
        parent = Some(name);
    }
    Ok(())
}

impl ClusterVolumes {
    /// Returns the key of a new entry of the trash.
    pub(super) async fn stage_conversion(
        &self,
        name: &str,
        filesystem: Filesystem,
        size: u64,
    ) -> Result<String, Fault> {
        let (assigned, source) = self.held(name).await?;
        if source.is_image && source.image.filesystem() == filesystem {
            return Err(Fault::refused(format!(
                "it is on {filesystem} already; for another size, see `ctl volume resize`"
            )));
        }
        image::check_host(filesystem)?;
        self.check_fits(&source, size).await?;

        let staged = self.stage(name).await?;
        let entry = &staged.stored;
        let mut progress = Source { id: assigned.id, epoch: assigned.epoch, since_ms: 0 };
        progress.write(entry)?;
        self.format(entry, size, Some(filesystem)).await?;
        self.store().switch_to_image(&entry.config.name, self.unfinished(&entry.config.name)?).await?;

        // The second pass leaves less for the time in which the tasks are stopped.
        for _ in 0..2 {
            let pass = self.copy_into_image(&source, entry, &mut progress.since_ms, false);
            self.using(&assigned, pass).await.map_err(|fault| too_small(fault, size))?;
        }
        progress.write(entry)?;
        staged.keep().await
    }

    /// One pass of copying a volume into the image of `target`, which no container sees yet. If nothing writes to the volume
    /// (`is_final`), both are equal afterwards. `since_ms` is 0 before the first pass.
    pub(super) async fn copy_into_image(
        &self,
        source: &Stored,
        target: &Stored,
        since_ms: &mut u64,
        is_final: bool,
    ) -> Result<(), Fault> {
        if !source.can_have_snapshots() {
            target.image.create_live().await?;
            let directory = self.directory(source.data.clone());
            let mut mirror = Mirror::resume(target.image.live(), *since_ms);

            mirror.pass(&directory, directory.clock_ms().await?, is_final).await?;
            *since_ms = mirror.since_ms();
            return Ok(());
        }

        let target = Stored { is_image: true, ..target.clone() };
        let current = {
            let mut last = self.0.snapshots.lock().await;
            self.take_deploy_snapshot(&mut last, &[source], LABEL).await?
        };
        copy_snapshots(&source.snapshots(), &target.snapshots()).await?;
        self.delete_deploy_snapshots(source, LABEL, &current).await;

        // A user may have removed some since the pass before.
        let mut listed = source.snapshots().list().await?;
        let permit = node::unfinished(false);
        if is_final && let Some(permit) = permit {
            self.store().promote_snapshot(&target, &current, permit).await?;
            listed.retain(|name| *name != current);
        }
        let permit_for = |name: &str| if listed.iter().any(|kept| kept == name) { None } else { permit };
        self.store().prune_snapshots(&target, permit_for).await?;
        Ok(tool::sync(&target.image.root()).await?)
    }

    /// Lets the entry that is to replace a volume catch up with it, if it is a conversion. Should that fail, the volume goes on
    /// with the data that it has.
    pub(super) async fn finish_conversion(
        &self,
        assigned: &VolumeAssignment,
        entry: &Stored,
    ) -> Result<(), Fault> {
        let name = &assigned.name;
        let key = &entry.config.name;
        let Some(mut from) = Source::read(entry)? else { return Ok(()) };
        let is_source =
            |it: &Stored| it.mark.is_some_and(|mark| mark.id == from.id && mark.epoch == from.epoch);
        let Some(source) = self.store().stored(name).filter(is_source) else { return Ok(()) };
        self.retire(&source).await?;

        let catch_up = async {
            if source.is_image {
                self.store().mount_image(name).await?;
            }
            self.store().mount_image(key).await?;
            self.copy_into_image(&source, entry, &mut from.since_ms, true).await
        };
        let Err(fault) = Box::pin(catch_up).await else {
            problems::clear(&freeze::subject(name));
            return Ok(());
        };

        let fault = too_small(fault, assigned.size_bytes);
        problems::incident(
            &format!("conversion of volume {name}"),
            format!("volume {name} was not converted: {fault}"),
        );
        let live = Mark { needs_lease: assigned.lease_ms != 0, ..mark(assigned, Role::Live) };
        self.store().set_mark(name, Some(live)).await?;

        self.delete_deploy_snapshots(&source, LABEL, "").await;
        Ok(self.store().delete(key, self.unfinished(key)?).await?)
    }
}
