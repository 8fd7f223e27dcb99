//! How a backup gets its volumes at one instant. Their writers are frozen only for work on this node's disk, unless that has
//! no room for it.

use std::mem;
use std::path::PathBuf;
use std::time::Duration;

use agent_engine::storage::instant::{Baseline, Instant, View};
use agent_engine::storage::restic::NewBackup;
use agent_engine::storage::{Error, reflink};
use agent_engine::volume::Stored;
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::sync::Barrier;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::Part;
use crate::backup_api::Coordinator;
use crate::freeze::Purpose;
use crate::{ClusterVolumes, Fault};

/// Volumes of one group that are captured at a time.
const MAX_PARALLEL: usize = 4;
/// The directory of an image with btrfs that has the snapshot for a backup.
const SUBVOLUME_PARENT: &str = "backup";

/// How one volume is read, and how far that is.
pub(super) enum Method {
    /// A snapshot of btrfs is to be taken.
    Subvolume,
    /// A snapshot by reflinks has yet to catch up. Without a view, restic reads all of it.
    Reflinks(Box<reflink::Draft>, Option<View>),
    /// A draft of the backup was made from the live files. Those that have changed since are to be copied on this node, or
    /// without a baseline, read into the repository.
    Live {
        drafted_at_ms: u64,
        baseline: Option<(Box<Baseline>, View)>,
    },

    /// The volume is captured as `data` in this directory.
    InDirectory(PathBuf),
    InReflinks(Box<reflink::Captured>),
    InView(Box<Instant>, View),
    Done,
}

impl Part {
    /// The directory in which its live files are `data`.
    fn live_parent(&self) -> PathBuf {
        if self.stored.is_image { self.stored.image.root() } else { self.stored.dir.clone() }
    }

    /// Sends what was captured to the repository.
    pub(super) async fn upload(&mut self) -> Result<(), Error> {
        let method = mem::replace(&mut self.method, Method::Done);
        let Self { repository, new, .. } = &*self;

        self.id = match method {
            Method::InDirectory(parent) => repository.back_up(&parent, new).await?,
            Method::InReflinks(captured) => repository.back_up(captured.parent(), new).await?,
            Method::InView(instant, view) => {
                view.show(*instant, |parent| async move { repository.back_up(&parent, new).await }).await?
            }
            _ => return Ok(()),
        };
        Ok(())
    }

    /// Deletes what was made for the backup.
    pub(super) async fn clean_up(&mut self) -> Result<(), Error> {
        self.method = Method::Done;
        self.stored.snapshots().delete_temporary(SUBVOLUME_PARENT).await
    }
}

/// Whether a snapshot is quick. With very many files, copying the few that change beats cloning all.
async fn is_snapshot_quick(stored: &Stored) -> bool {
    if stored.snapshots().are_subvolumes() {
        return true;
    }
    let has_few_files = |size: reflink::Size| size.entries <= reflink::MANY_FILES;
    stored.can_have_snapshots()
        && reflink::measure(&stored.data, reflink::MANY_FILES).await.is_ok_and(has_few_files)
}

impl ClusterVolumes {
    /// All that can be done while the containers run.
    pub(super) async fn prepare(&self, part: &mut Part) -> Result<(), Fault> {
        let volume = &part.stored.config.name;
        if is_snapshot_quick(&part.stored).await {
            match self.prepare_snapshot(part).await {
                Ok(method) => {
                    part.method = method;
                    return Ok(());
                }
                // Its containers have filled even the reserve, or made a path that is too long. restic can still read the files.
                Err(error) if error.is_full() || !part.stored.snapshots().are_subvolumes() => {
                    info!(volume, %error, "a volume is backed up without a snapshot");
                }
                Err(error) => return Err(error.into()),
            }
        }

        let drafted_at_ms = self.directory(part.stored.data.clone()).clock_ms().await?;
        let mut baseline = None;
        if let Some(view) = self.mount_view(volume).await {
            match Baseline::of(&part.stored.data).await {
                Ok(listed) => baseline = Some((Box::new(listed), view)),
                Err(error) => info!(volume, %error, "the writers of a volume wait for its backup's store"),
            }
        }

        let draft = NewBackup { is_draft: true, ..part.new.clone() };
        part.new.parent = Some(part.repository.back_up(&part.live_parent(), &draft).await?);
        part.method = Method::Live { drafted_at_ms, baseline };
        Ok(())
    }

    async fn prepare_snapshot(&self, part: &Part) -> Result<Method, Error> {
        let snapshots = part.stored.snapshots();
        if !snapshots.are_subvolumes() {
            let draft = snapshots.draft_reflinks().await?;
            let view =
                if draft.can_be_shown() { self.mount_view(&part.stored.config.name).await } else { None };
            return Ok(Method::Reflinks(Box::new(draft), view));
        }

        // An image that may have no room for a snapshot is tried first.
        if part.stored.image.is_nearly_full() {
            snapshots.take_temporary(SUBVOLUME_PARENT).await?;
        }
        snapshots.delete_temporary(SUBVOLUME_PARENT).await?;
        Ok(Method::Subvolume)
    }

    async fn mount_view(&self, volume: &str) -> Option<View> {
        let mounted = View::mount(&self.views_dir().join(volume)).await;
        mounted.inspect_err(|error| info!(volume, %error, "a volume is backed up without FUSE")).ok()
    }

    /// Captures all volumes at one instant. No writer is thawed before all are frozen, also those on other nodes. From then on,
    /// each waits only for the volumes that it writes.
    pub(super) async fn capture_all(
        &self,
        parts: &mut [Part],
        coordinator: Option<&mut Coordinator>,
        limit: Duration,
    ) -> Result<(), Fault> {
        if let [only @ Part { method: Method::Subvolume, .. }] = parts
            && coordinator.is_none()
        {
            return self.capture(only).await;
        }

        // The preparation of other volumes may have taken long.
        for part in parts.iter_mut() {
            part.method = match mem::replace(&mut part.method, Method::Done) {
                Method::Reflinks(draft, view) => Method::Reflinks(Box::new(draft.refresh().await?), view),
                other => other,
            };
        }

        let names: Vec<String> = parts.iter().map(|part| part.stored.config.name.clone()).collect();
        let groups = self.groups_by_writer(&names).await;
        let _alone = if names.len() > 1 { Some(self.0.freezing.lock().await) } else { None };
        let steps = Steps::new(groups.len(), limit);

        let mut rest: Vec<&mut Part> = parts.iter_mut().collect();
        let mut captures = Vec::new();
        for group in &groups {
            let members = rest.extract_if(.., |part| group.contains(&part.stored.config.name)).collect();
            captures.push(self.capture_group(group, members, &steps));
        }

        let (outcomes, coordinated) =
            tokio::join!(futures::future::join_all(captures), steps.coordinate(coordinator));
        outcomes.into_iter().chain([coordinated]).collect()
    }

    /// Succeeds also if it was called off because another group has failed.
    async fn capture_group(
        &self,
        names: &[String],
        parts: Vec<&mut Part>,
        steps: &Steps,
    ) -> Result<(), Fault> {
        let captures: Vec<_> = parts.into_iter().map(|part| self.capture(part)).collect();
        let captured = futures::stream::iter(captures).buffer_unordered(MAX_PARALLEL).try_collect::<()>();
        let others_frozen = async {
            steps.frozen_here.wait().await;
            steps.frozen_everywhere.cancelled().await;
            Ok(())
        };

        let work = Box::pin(async {
            let both = futures::future::try_join(captured, others_frozen);
            match steps.failed.run_until_cancelled(tokio::time::timeout(steps.limit, both)).await {
                Some(Ok(outcome)) => outcome.map(drop),
                Some(Err(_)) => Err(Fault::refused(format!(
                    "its containers were frozen for {:?}, and the store was not done",
                    steps.limit
                ))),
                None => Ok(()),
            }
        });

        let outcome = self.while_group_is_frozen(names, Purpose::Backup, work).await.flatten();
        if outcome.is_err() {
            steps.failed.cancel();
        }
        outcome
    }

    /// Fixes the state that is backed up. The volume's writers are frozen, unless it is on btrfs.
    async fn capture(&self, part: &mut Part) -> Result<(), Fault> {
        part.captured_at = std::time::Instant::now();

        part.method = match mem::replace(&mut part.method, Method::Done) {
            Method::Subvolume => {
                Method::InDirectory(part.stored.snapshots().take_temporary(SUBVOLUME_PARENT).await?)
            }
            Method::Reflinks(draft, None) => Method::InReflinks(Box::new(draft.capture().await?)),
            Method::Reflinks(draft, Some(view)) => {
                Method::InView(Box::new(draft.capture().await?.into()), view)
            }
            Method::Live { drafted_at_ms, baseline } => {
                if let Some((baseline, view)) = baseline {
                    match baseline.capture().await {
                        Ok(instant) => {
                            part.method = Method::InView(Box::new(instant), view);
                            return Ok(());
                        }
                        Err(error) => {
                            let volume = &part.stored.config.name;
                            info!(volume, %error, "the writers of a volume wait for its backup's store");
                        }
                    }
                }
                self.read_changes_into_repository(part, drafted_at_ms).await?;
                Method::Done
            }
            captured => captured,
        };
        Ok(())
    }

    async fn read_changes_into_repository(&self, part: &mut Part, drafted_at_ms: u64) -> Result<(), Error> {
        match self.directory(part.stored.data.clone()).touch_changed_since(drafted_at_ms).await {
            Ok(()) => {}
            // Without room to mark the files that have changed, all are read again.
            Err(error) if error.is_full() => part.new.parent = None,
            Err(error) => return Err(error),
        }
        part.id = part.repository.back_up(&part.live_parent(), &part.new).await?;
        Ok(())
    }
}

/// Keeps the groups of one backup in step.
struct Steps {
    /// For all groups, and [`Steps::coordinate`].
    frozen_here: Barrier,
    frozen_everywhere: CancellationToken,
    failed: CancellationToken,
    /// No group stays frozen for longer.
    limit: Duration,
}

impl Steps {
    fn new(groups: usize, limit: Duration) -> Self {
        Self {
            frozen_here: Barrier::new(groups + 1),
            frozen_everywhere: CancellationToken::new(),
            failed: CancellationToken::new(),
            limit,
        }
    }

    /// Lets the groups thaw once all of them are frozen, and those of the other nodes. It succeeds also if a group has failed.
    async fn coordinate(&self, coordinator: Option<&mut Coordinator>) -> Result<(), Fault> {
        let all_frozen = async {
            self.frozen_here.wait().await;
            if let Some(coordinator) = coordinator {
                coordinator.next_step().await?;
            }
            self.frozen_everywhere.cancel();
            Ok(())
        };

        let outcome = self.failed.run_until_cancelled(all_frozen).await.unwrap_or(Ok(()));
        if outcome.is_err() {
            self.failed.cancel();
        }
        outcome
    }
}
