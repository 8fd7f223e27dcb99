//! The images of a stack that come from this machine instead of a registry: those that the file builds, and those that
//! were built or loaded here before.

use std::collections::BTreeMap;

use compose::{Project, Translated};
use serde_json::Value;

use super::project::located;
use crate::cmd::image::ship;
use crate::error::{CommandError, Kind};
use crate::global::Global;

/// The longest chain of builds that is put in order; it also ends a cycle.
const MAX_DEPTH: usize = 6;

/// Builds, and gives services the references that their images will have in the cluster. Answers the names of the
/// images that have to be sent.
///
/// # Errors
/// When a build fails, or was left out and its image is missing.
pub(super) async fn prepare(
    global: &Global,
    project: &Project,
    stack: &mut Translated,
    builds: bool,
) -> Result<Vec<String>, CommandError> {
    let mut model = project.to_json();
    // The variable of a build secret may be set in `.env` only.
    for (name, secret) in model["secrets"].as_object_mut().into_iter().flatten() {
        if let (Some(value), Some(secret)) = (project.secret_from_variable(name), secret.as_object_mut()) {
            secret.insert("content".to_owned(), value.into());
        }
    }
    let specs = stack.spec.services.iter_mut().filter_map(|service| service.spec.as_mut());
    let key = |name: &str| stack.names.iter().find(|(_, known)| *known == name).map(|(key, _)| key.as_str());
    let mut images: Vec<_> =
        specs.filter_map(|spec| Some((key(&spec.name)?, &mut spec.container.as_mut()?.image))).collect();
    images.sort_by_key(|(key, _)| depth(&model, key, MAX_DEPTH));
    // All builds first: a service may use the image that another one builds.
    for (key, image) in images.iter().filter(|_| builds) {
        let Some(build) = model["services"][*key].get("build") else { continue };
        let built = Box::pin(ship::build(global, image, build, &model)).await;
        built.map_err(|error| located(project, &["services", key, "build"], error))?;
    }
    let mut references = BTreeMap::new();
    for (key, image) in &mut images {
        let service = &model["services"][*key];
        let is_built = service.get("build").is_some();
        if !is_built && service["pull_policy"] == "always" {
            continue;
        }
        match ship::reference(global, image).await {
            Ok(Some(reference)) => {
                references.insert(image.clone(), reference.clone());
                **image = reference;
            }
            Ok(None) if is_built && service.get("image").is_none() => {
                let error = CommandError::new(Kind::NotFound, format!("image {image} has not been built"));
                return Err(located(
                    project,
                    &["services", key, "build"],
                    error.hint("deploy without --no-build"),
                ));
            }
            Err(error) if is_built => return Err(error),
            // A machine without an engine has no images of its own.
            Ok(None) | Err(_) => {}
        }
    }
    Ok(references.into_keys().collect())
}

/// How many builds have to come before that of a service: `additional_contexts` may name other services' images.
fn depth(model: &Value, service: &str, most: usize) -> usize {
    let contexts =
        model["services"][service]["build"]["additional_contexts"].as_object().filter(|_| most > 0);
    let others =
        contexts.into_iter().flatten().filter_map(|(_, from)| from.as_str()?.strip_prefix("service:"));
    others.map(|other| 1 + depth(model, other, most - 1)).max().unwrap_or(0)
}

/// Hands the images to the cluster; what it has already is not sent again.
///
/// # Errors
/// When no node takes one.
pub(super) async fn send(global: &Global, images: &[String]) -> Result<(), CommandError> {
    for image in images {
        Box::pin(ship::send(global, image)).await?;
    }
    Ok(())
}
