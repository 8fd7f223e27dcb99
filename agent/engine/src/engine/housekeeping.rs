//! Keeping the store of images in order beside everything else: what a crash left goes when the engine opens, what
//! was kept for a container goes after it, what was kept for an interrupted pull a day later, and where that is wished,
//! unused images go when the disk fills.
//!
//! Only what a registry has, too, goes for want of room, and what has no name; never what was made or loaded here,
//! what a container uses, or what was pulled or used a short while ago. The longest unused goes first.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use agent_base::now_ms;
use agent_base::opaque::Opaque;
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
    let full =
        |mark: u8| fullness(&context.config.data_dir).is_some_and(|percent| percent >= u64::from(mark));
    if !full(gc.high) {
        return Ok(());
    }
    context.images.give_up_unfinished().await?;
    context.images.empty_cache().await?;
    context.images.collect(|| context.registry.images_in_use()).await?;
    let spare = u64::try_from(gc.spare.as_millis()).unwrap_or(u64::MAX);
    let mut count = 0;
    let mut bytes = 0;
    for id in context.images.expendable(now_ms().saturating_sub(spare)).await? {
        if !full(gc.low) {
            break;
        }
        let users = |all: &BTreeSet<Digest>, names: &[Reference]| context.registry.image_users(all, names);
        if let Some(freed) =
            context.images.make_room(&id, &users, &|| context.registry.images_in_use()).await?
        {
            tracing::info!(image = %id, bytes = freed.bytes(), "removed an unused image to free disk space");
            (count, bytes) = (count + 1, bytes + freed.bytes());
        }
    }
    let percent = fullness(&context.config.data_dir).unwrap_or_default();
    if full(gc.low) {
        tracing::warn!(
            percent,
            removed = count,
            bytes,
            "disk usage is still above the target, and no more images can be removed"
        );
    }
    Ok(())
}

/// How full the file system of a directory is, in percent, as `df` counts it; `None` when it does not say.
fn fullness(directory: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(directory).ok()?;
    let used = stat.f_blocks.saturating_sub(stat.f_bfree);
    let all = used.saturating_add(stat.f_bavail);
    (all > 0).then(|| used.saturating_mul(100).div_ceil(all))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_says_how_full_it_is() {
        assert!(fullness(Path::new("/")).is_some_and(|percent| percent <= 100));
        assert_eq!(fullness(Path::new("/nowhere")), None);
    }
}
