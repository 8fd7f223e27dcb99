//! The one order in which a short disk is freed. Each step is taken only if the disk is still short:
//!
//! 1. garbage, the rest of interrupted pulls, and the registry's cache of public images;
//! 2. the build cache, with cached contexts and the cache mounts that no build uses;
//! 3. unused images that can be pulled again, if this host collects images at all;
//! 4. only to save the trash: such images that were used lately, and the logs of removed tasks.
//!
//! The trash comes after all of these, and is not deleted here.

use std::fmt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use agent_base::opaque::Opaque;
use agent_base::space::{Space, Stores};
use disk::{Amount, Level, Room};
use parking_lot::Mutex;

use super::duties::Duties;
use super::{Engine, housekeeping};
use crate::container::context::Context;
use crate::{EngineError, Swept};

/// A disk that stays short has its caches deleted this often.
const REPEAT: Duration = Duration::from_secs(60);

type Clear = Box<dyn Fn() + Send + Sync>;

/// The state of freeing the disk.
#[derive(Default)]
pub(super) struct ShortDisk {
    /// Held while caches are deleted.
    freeing: tokio::sync::Mutex<()>,
    last_relieved: Mutex<Option<Instant>>,
    /// Empty the caches that other crates keep.
    other_caches: Mutex<Vec<Clear>>,
}

impl fmt::Debug for ShortDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShortDisk").finish_non_exhaustive()
    }
}

/// An engine as its own [`Space`] knows it, which must not keep it open.
#[derive(Clone)]
struct WeakEngine {
    context: Weak<Opaque<Context>>,
    duties: Weak<Opaque<Duties>>,
    swept: Arc<Swept>,
}

impl WeakEngine {
    fn of(engine: &Engine) -> Self {
        Self {
            context: Arc::downgrade(&engine.context),
            duties: Arc::downgrade(&engine.duties),
            swept: Arc::clone(&engine.swept),
        }
    }

    fn upgrade(&self) -> Option<Engine> {
        Some(Engine {
            context: self.context.upgrade()?,
            duties: self.duties.upgrade()?,
            swept: Arc::clone(&self.swept),
        })
    }
}

impl Stores for WeakEngine {
    fn has_trash_on(&self, dir: &Path) -> bool {
        self.context.upgrade().is_some_and(|context| context.volumes.has_trash_on(dir))
    }

    fn free_caches(&self, dir: &Path, wanted: Amount) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        let engine = self.clone();
        let goal = Goal { dir: dir.to_owned(), wanted };
        Box::pin(async move {
            if let Some(engine) = engine.upgrade() {
                engine.free_caches(&goal).await;
            }
        })
    }
}

/// How much is to be free, and on which file system.
struct Goal {
    dir: PathBuf,
    wanted: Amount,
}

impl Goal {
    fn is_reached(&self) -> bool {
        Room::on(&self.dir).map_or(true, |room| room.has(self.wanted))
    }
}

impl Engine {
    /// Keeps restores, copies, pulls and builds from filling the disk.
    pub fn space(&self) -> &Space {
        &self.context.space
    }

    pub(super) fn begin_guarding_space(&self) {
        self.context.space.set_stores(WeakEngine::of(self));
    }

    /// Has `clear` called whenever a short disk takes the build cache.
    pub fn add_build_cache(&self, clear: impl Fn() + Send + Sync + 'static) {
        self.duties.short_disk.other_caches.lock().push(Box::new(clear));
    }

    /// Deletes caches in the background if the disk is short. It is cheap enough to be called every few seconds.
    pub fn relieve_disk(&self) {
        let Some(goal) = self.goal_if_short() else { return };
        {
            let mut last = self.duties.short_disk.last_relieved.lock();
            if last.is_some_and(|at| at.elapsed() < REPEAT) {
                return;
            }
            *last = Some(Instant::now());
        }

        let engine = self.clone();
        tokio::spawn(async move { engine.free_caches(&goal).await });
    }

    pub(super) async fn free_caches_if_short(&self) {
        if let Some(goal) = self.goal_if_short() {
            self.free_caches(&goal).await;
        }
    }

    /// Twice what makes a disk short, so that it is not short again at once.
    fn goal_if_short(&self) -> Option<Goal> {
        let dir = &self.context.config.data_dir;
        let room = Room::on(dir).ok().filter(|room| room.is_below(Level::Short))?;
        Some(Goal { dir: dir.clone(), wanted: room.at(Level::Short).plus(room.at(Level::Short)) })
    }

    /// Takes all four steps, for as long as the file system with the trash is short.
    pub async fn free_all_but_trash(&self) {
        let dir = self.context.volumes.root().to_owned();
        let Ok(room) = Room::on(&dir) else { return };
        let goal = Goal { dir, wanted: room.at(Level::Short) };
        self.free_caches(&goal).await;

        let collects_images = self.context.image_gc.borrow().is_some();
        if collects_images && !goal.is_reached() {
            let removed =
                housekeeping::remove_unused_images(&self.context, Duration::ZERO, || goal.is_reached());
            warn_of(removed.await);
        }
        if !goal.is_reached() {
            self.clear_task_logs().await;
        }
    }

    /// The first three steps. One that fails does not keep the next from being tried.
    async fn free_caches(&self, goal: &Goal) {
        let _alone = self.duties.short_disk.freeing.lock().await;
        if goal.is_reached() {
            return;
        }
        warn_of(housekeeping::remove_garbage(&self.context).await);

        if goal.is_reached() {
            return;
        }
        for clear in self.duties.short_disk.other_caches.lock().iter() {
            clear();
        }
        warn_of(self.drop_build_cache().await);

        let image_gc = *self.context.image_gc.borrow();
        if let Some(gc) = image_gc {
            warn_of(housekeeping::remove_unused_images(&self.context, gc.spare, || goal.is_reached()).await);
        }
    }
}

fn warn_of(outcome: Result<(), EngineError>) {
    if let Err(error) = outcome {
        tracing::warn!(%error, "cannot free space on a short disk");
    }
}
