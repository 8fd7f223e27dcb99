//! What a container's image and task add to the description of the container.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_engine::image::Image;
use agent_engine::{Container, Engine};

/// Images by the digest of their manifest.
pub(super) type Images = BTreeMap<String, Arc<Image>>;

/// All local images. They only add details, so a damaged one must not hide the containers.
pub(super) async fn by_digest(engine: &Engine) -> Images {
    match engine.images().list().await {
        Ok(images) => images.into_iter().map(|image| (image.manifest_digest.to_string(), image)).collect(),
        Err(error) => {
            tracing::warn!(%error, "cannot list images; containers are shown without image details");
            Images::new()
        }
    }
}

/// The image's labels and the container's own, which win.
pub(super) fn labels(container: &Container, image: Option<&Image>) -> BTreeMap<String, String> {
    let mut labels = image.map(|image| image.config.labels.clone()).unwrap_or_default();
    labels.extend(container.config.labels.clone());
    // Scripts find the containers of a Swarm service by these labels.
    if let Some(task) = &container.config.task {
        let service = container.name.split('.').next().unwrap_or_default();
        for (name, value) in [("service.name", service), ("task.id", task), ("task.name", &container.name)] {
            labels.insert(format!("com.docker.swarm.{name}"), value.to_owned());
        }
    }
    labels
}

/// Its names with Docker's leading slash. A task that runs has its `container_name` first.
pub(super) fn names(container: &Container) -> Vec<String> {
    let given = container.config.container_name.iter().filter(|_| container.state.is_alive());
    given.chain([&container.name]).map(|name| format!("/{name}")).collect()
}
