//! Deletes what a removed preview has left on this node. Its volumes with an ID go by their own assignments.

use agent_engine::Engine;
use agent_engine::image::ImageFilter;
use agent_engine::volume::{Removal, Volume};
use container_spec::preview::{PREVIEW_LABEL, image_prefix, is_own_name};
use container_spec::task::STACK_LABEL;
use data_gate::node;
use tonic::Status;

/// Fails while its containers are still here. What other containers use stays.
pub(crate) async fn clean_up(engine: &Engine, stack: &str) -> Result<(), Status> {
    let is_stack = |label: Option<&String>| label.is_some_and(|name| name == stack);
    if !engine
        .list_where(|config| config.task.is_some() && is_stack(config.labels.get(STACK_LABEL)))
        .is_empty()
    {
        return Err(Status::unavailable("its containers are still being removed"));
    }
    let is_own = |volume: &Volume| {
        is_own_name(stack, &volume.name)
            && is_stack(volume.labels.get(STACK_LABEL))
            && volume.labels.contains_key(PREVIEW_LABEL)
    };
    for found in engine.volumes() {
        if found.volume.id == 0
            && let Some(permit) = node::preview_volume(is_own(&found.volume))
            && let Err(error) = engine.remove_volume(&found.volume.name, Removal::Now, permit).await
        {
            tracing::warn!(stack, volume = found.volume.name, %error, "a volume of a removed preview stays");
        }
    }
    let prefix = format!("cluster.invalid/{}", image_prefix(stack));
    let images = engine
        .images()
        .summaries(&ImageFilter::default(), false)
        .await
        .map_err(|error| Status::internal(error.to_string()))?;
    let names: Vec<String> = images.iter().flat_map(|image| &image.names).map(ToString::to_string).collect();
    for name in names {
        if name.starts_with(&prefix)
            && let Err(error) = engine.remove_image(&name, false).await
        {
            tracing::warn!(stack, image = name, %error, "an image of a removed preview stays");
        }
    }
    engine.clear_stack_logs(stack.to_owned()).await;
    Ok(())
}
