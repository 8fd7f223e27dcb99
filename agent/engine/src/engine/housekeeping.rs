//! Keeping the store of images in order beside everything else: what a crash left goes when the engine opens, what
//! was kept for a container goes after it, what was kept for an interrupted pull a day later, and where that is wished,
//! unused images go when the disk fills.
//!
//! Only what a registry has, too, goes for want of room, and what has no name; never what was made or loaded here,
//! what a container uses, or what was pulled or used a short while ago. The longest unused goes first.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use agent_base::now_ms;
use agent_base::opaque::Opaque;
use disk::Room;
use tokio::sync::{Notify, watch};

use crate::EngineError;
use crate::config::ImageGc;
use crate::container::context::Context;
use crate::content::Digest;
use crate::image::Reference;

/// Between two collections, however little happens.
const AT_LEAST_EVERY: Duration = Duration::from_secs(12 * 60 * 60);

/// Goes on for as long as the engine exists, which it does not keep.
pub(super) async fn keep(
    engine: Weak<Opaque<Context>>,
    garbage: Arc<Notify>,
    mut settings: watch::Receiver<Option<ImageGc>>,
) {
    loop {
        let Some(context) = engine.upgrade() else { return };
        context.collect_quietly().await;
        drop(context);
        let collected = Instant::now();
        // Until a container is gone for which something was kept, or what was kept for a time may go.
        while collected.elapsed() < AT_LEAST_EVERY {
            let gc = *settings.borrow_and_update();
            tokio::select! {
                () = garbage.notified() => break,
                Ok(()) = settings.changed() => continue,
                () = tokio::time::sleep(gc.map_or(AT_LEAST_EVERY, |gc| gc.every)) => {}
            }
            let Some(gc) = gc else { break };
            let Some(context) = engine.upgrade() else { return };
            if let Err(error) = make_room(&context, gc).await {
                tracing::warn!(%error, "cannot remove unused images to free disk space");
            }
        }
    }
}

/// Removes unused images if the file system is too full, until it is not.
async fn make_room(context: &Context, gc: ImageGc) -> Result<(), EngineError> {
    let percent = || Room::on(&context.config.data_dir).map_or(0, |room| room.percent_used());
    if percent() < gc.high {
        return Ok(());
    }

    remove_garbage(context).await?;
    remove_unused_images(context, gc.spare, || percent() < gc.low).await?;

    if percent() >= gc.low {
        tracing::warn!(
            percent = percent(),
            "disk usage is still above the target, and no more images can be removed"
        );
    }
    Ok(())
}

/// Removes what belongs to no image, what interrupted pulls have brought, and the registry's cache.
pub(super) async fn remove_garbage(context: &Context) -> Result<(), EngineError> {
    context.images.give_up_unfinished().await?;
    context.images.empty_cache().await?;
    context.images.collect(|| context.registry.images_in_use()).await?;
    Ok(())
}

/// Removes images that were not used within `spare` and can be pulled again, until there is enough room.
pub(super) async fn remove_unused_images(
    context: &Context,
    spare: Duration,
    is_enough: impl Fn() -> bool,
) -> Result<(), EngineError> {
    let spare_ms = u64::try_from(spare.as_millis()).unwrap_or(u64::MAX);
    let users = |all: &BTreeSet<Digest>, names: &[Reference]| context.registry.image_users(all, names);
    let in_use = || context.registry.images_in_use();

    for id in context.images.expendable(now_ms().saturating_sub(spare_ms)).await? {
        if is_enough() {
            break;
        }
        if let Some(freed) = context.images.make_room(&id, &users, &in_use).await? {
            tracing::info!(image = %id, bytes = freed.bytes(), "removed an unused image to free disk space");
        }
    }
    Ok(())
}
