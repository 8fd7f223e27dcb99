//! Where a helper finds a container's files: the root directory of a process in it. One that runs has such a process.
//! For one that does not, the keeper makes everything up to, not including, the execution of its program, under a name
//! of its own: what a crash leaves of that is in no record, and swept like any orphan. It has the container's mounts: a
//! volume is filled before the first start so.

use std::os::fd::{AsFd, BorrowedFd};
use std::path::PathBuf;
use std::sync::Arc;

use agent_runtime::keeper::client::Client;
use bytes::Bytes;
use tokio::sync::mpsc;

use crate::blocking::blocking;
use crate::container::context::Context;
use crate::container::isolation::Resources;
use crate::container::mount::{Kind, Mount};
use crate::container::mounting::Mounter;
use crate::container::record::{Entry, Record, short};
use crate::container::remove::end_cgroup;
use crate::container::spec::{self, Place};
use crate::container::{etc_layer, files};
use crate::files::job::Work;
use crate::files::session::{Session, Target};
use crate::files::{CopyStep, FilesError, changes};
use crate::keeper::Keeper;
use crate::snapshot::Snapshots;
use crate::{EngineConfig, EngineError};

/// What was made for a container that does not run.
#[derive(Debug)]
struct View {
    id: String,
}

/// Copies files into and out of containers.
#[derive(Debug)]
pub(crate) struct Copier {
    config: Arc<EngineConfig>,
    keeper: Arc<Keeper>,
    snapshots: Snapshots,
    mounter: Arc<Mounter>,
}

impl Copier {
    pub(crate) fn new(context: &Context, mounter: &Arc<Mounter>) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(&context.config),
            keeper: Arc::clone(&context.keeper),
            snapshots: context.snapshots.clone(),
            mounter: Arc::clone(mounter),
        })
    }

    /// Copies, with the answers going to `answers`.
    pub(crate) async fn run_copy(
        &self,
        entry: &Entry,
        work: Work,
        input: Option<mpsc::Receiver<Option<Bytes>>>,
        answers: &mpsc::Sender<Result<CopyStep, EngineError>>,
    ) -> Result<(), EngineError> {
        // One that does not run must not start while its layers are in use here.
        let held = if entry.state().is_alive() { None } else { Some(entry.work.lock().await) };
        let (target, view) = self.open_view(entry).await?;
        let outcome = async {
            let mut session = Session::start(&self.config.keeper_program, target, work).await?;
            session.feed(input);
            loop {
                let step = tokio::select! {
                    step = session.next() => step?,
                    () = answers.closed() => return Ok::<_, FilesError>(()),
                };
                let is_last = matches!(step, CopyStep::Done(_));
                if answers.send(Ok(step)).await.is_err() || is_last {
                    return Ok(());
                }
            }
        };
        let outcome = outcome.await;
        if view.is_some() {
            self.close_view(view).await;
            // Volumes with a file system of their own were mounted for this.
            if let Err(error) = self.mounter.unmount_volumes(Some(&entry.id)).await {
                tracing::warn!(container = entry.id, %error, "cannot unmount a volume");
            }
        }
        drop(held);
        Ok(outcome?)
    }

    /// The files of a container. The caller holds its `work` lock unless it runs, and closes the view in the end.
    async fn open_view(&self, entry: &Entry) -> Result<(Target, Option<View>), EngineError> {
        let (removed, pid) = {
            let live = entry.live();
            (live.record.life.removed, live.record.life.pid)
        };
        if removed {
            return Err(EngineError::NoSuchContainer(short(&entry.id)));
        }
        if let Some(pid) = pid
            && entry.state().is_alive()
        {
            return Ok((Target::of(pid, &entry.id)?, None));
        }
        let view = View { id: format!("{}-files", entry.id) };
        let opened = self.make_view(entry, &view).await;
        let opened =
            opened.and_then(|(pid, fleeting)| Ok(Target { fleeting, ..Target::of(pid, &entry.id)? }));
        match opened {
            Ok(target) => Ok((target, Some(view))),
            Err(error) => {
                self.close_view(Some(view)).await;
                Err(error)
            }
        }
    }

    /// Answers a process in it, and where it has memory mounted.
    async fn make_view(&self, entry: &Entry, view: &View) -> Result<(i32, Vec<PathBuf>), EngineError> {
        let record = bare(entry.live().record.clone(), &view.id);
        let mut mounts = self.snapshots.prepare(&entry.id, &record.layers, record.ids()).await?;
        let state_dir = self.config.container_dir(&view.id);
        files::make_dir(&state_dir)?;
        // The container's own, where it has run: they are part of what it shows.
        let own = self.config.container_dir(&entry.id);
        if own.join(changes::BOUND[0].0).exists() {
            for (name, _) in changes::BOUND {
                let failed = |error| EngineError::file("link", state_dir.join(name), error);
                std::fs::hard_link(own.join(name), state_dir.join(name)).or_else(is_there).map_err(failed)?;
            }
        } else {
            let named = files::Named {
                hostname: &record.hostname,
                own_names: &[],
                addresses: &[],
                gateway: None,
                resolver: None,
                shares_host: false,
                names: &record.config.isolation.names,
            };
            files::write(&state_dir, &named, record.ids().base)?;
        }
        let has_etc_layer = etc_layer::path(&own).exists();
        if has_etc_layer {
            mounts.lower.insert(0, etc_layer::path(&own));
        }
        let place = Place { mounts, state_dir, cgroup: self.config.cgroup(&view.id), has_etc_layer };
        let mut spec = spec::build(&record, place, None)?;
        let opened = self.mounter.open_mounts(&record, Vec::new(), &mut spec).await?;
        let mounts = spec.oci.mounts().iter().flatten();
        let in_memory = mounts.filter(|mount| mount.typ().as_deref() == Some("tmpfs"));
        let fleeting = in_memory.map(|mount| mount.destination().clone()).collect();
        let make = move |client: &mut Client| {
            let mounts: Vec<BorrowedFd<'_>> = opened.iter().map(AsFd::as_fd).collect();
            client.create_with(&spec, None, &mounts)
        };
        let made = self.keeper.run(None, make).await?;
        made.map(|created| (created.pid, fleeting)).map_err(|error| {
            EngineError::from(FilesError::helper(format!("the stopped container cannot be opened: {error}")))
        })
    }

    /// Takes away what [`Copier::open_view`] made.
    async fn close_view(&self, view: Option<View>) {
        let Some(View { id }) = view else { return };
        let name = id.clone();
        let deleted = self.keeper.run(None, move |client: &mut Client| client.delete(&name)).await;
        if let Ok(Err(error)) = &deleted {
            tracing::debug!(view = id, %error, "the keeper had no such view");
        }
        let cgroup = self.config.cgroup(&id);
        let dir = self.config.container_dir(&id);
        let cleaned = blocking(move || {
            end_cgroup(&cgroup)?;
            files::remove_dir(&dir)
        });
        if let Err(error) = cleaned.await {
            tracing::warn!(view = id, %error, "cannot clean up after a copy; the agent retries when it restarts");
        }
    }
}

fn is_there(error: std::io::Error) -> std::io::Result<()> {
    if error.kind() == std::io::ErrorKind::AlreadyExists { Ok(()) } else { Err(error) }
}

/// The same container, with nothing in it that only its program needs.
fn bare(mut record: Record, id: &str) -> Record {
    id.clone_into(&mut record.id);
    record.command = vec!["/".to_owned()];
    "/".clone_into(&mut record.working_dir);
    record.config.terminal = false;
    // What is copied in before the first start has to reach the disk.
    record.config.auto_remove = false;
    record.config.open_stdin = false;
    // For its program only: it is filled before that runs.
    record.config.read_only_root = false;
    // Without it the container does not start, but its other files can still be had.
    let is_there = |mount: &Mount| {
        mount.kind != Kind::Bind || mount.bind.create_source || std::fs::exists(&mount.source).unwrap_or(true)
    };
    record.config.mounts.retain(is_there);
    let isolation = &mut record.config.isolation;
    isolation.resources = Resources::default();
    isolation.init = false;
    isolation.sysctls.clear();
    record
}
