//! The trust rules, for a container that is about to be created.

use container_spec::mount::Kind;

use super::ContainerConfig;
use crate::image::{Admitted, Images, PullError};

/// Checks its image and those that it mounts. This may ask a registry.
pub(super) async fn admit(images: &Images, config: &ContainerConfig) -> Result<Admitted, PullError> {
    let is_task = config.task.is_some();
    for mount in config.mounts.iter().filter(|mount| mount.kind == Kind::Image) {
        images.admit(&mount.source, is_task).await?;
    }
    images.admit(&config.image, is_task).await
}
