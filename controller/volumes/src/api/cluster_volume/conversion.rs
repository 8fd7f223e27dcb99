//! Puts a volume into another file system. Its node copies it while it is in use, and that copy then replaces it.

use container_spec::mount::cluster::{Filesystem, MAX_SIZE, MIN_SIZE};
use controller_api::error::ApiError;
use controller_core::command::VolumeChange;
use controller_core::{generation, try_apply};
use proto::v1;

use super::replace;
use crate::Context;
use crate::protection::{refused, restore};

pub(super) async fn convert(
    context: &Context,
    request: v1::ConvertVolumeRequest,
) -> Result<VolumeChange, ApiError> {
    let state = context.store.state();
    let name = &request.name;
    let volume = super::find(&state, name)?;
    let filesystem: Filesystem =
        request.filesystem.parse().map_err(|rule| refused(format!("filesystem: {rule}")))?;
    if !state.is_upgraded_to(generation::REFLINKS) {
        return Err(refused("a controller or agent is too old to convert volumes; finish the upgrade first"));
    }

    let size = match (request.size_bytes, volume.options.size) {
        (0, None) => {
            return Err(refused(format!(
                "volume {name} has no size yet; choose one with --size, about twice as large as its data"
            )));
        }
        (0, Some(has)) => has,
        (asked, Some(has)) if asked < has => {
            return Err(refused(format!("volume {name} has {} MiB, and can only grow", has >> 20)));
        }
        (asked @ MIN_SIZE..=MAX_SIZE, _) => asked.next_multiple_of(1 << 20),
        _ => return Err(refused("size_bytes: must be between 256m and 1024t")),
    };

    let holder = volume.node().and_then(|node| state.node(&node));
    let holder = holder.ok_or_else(|| refused(format!("no node has volume {name}; see `ctl status`")))?;
    replace::check_node(&state, name, holder)?;
    if volume.moving().is_some() {
        return Err(refused(format!("volume {name} is being moved; try again when it has arrived")));
    }

    let mut planned = restore::replacement(&state, holder, name, String::new());
    planned.volume.size = Some(size);
    try_apply(&mut state.clone(), &restore::command(vec![planned.clone()]))?;

    let request =
        v1::StageVolumeRequest { convert_to: filesystem.to_string(), ..v1::StageVolumeRequest::default() };
    Ok(VolumeChange::Replace(vec![restore::stage_as(context, holder, planned, request).await?]))
}
