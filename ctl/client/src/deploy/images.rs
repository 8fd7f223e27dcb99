//! The images of a stack that come from this machine instead of a registry: those that the file builds, and those that
//! were built or loaded here before.

use std::collections::BTreeSet;

use compose::Translated;

use super::builder::Builder;
use crate::client::Client;
use crate::error::{CommandError, Kind};
use crate::project::Project;
use crate::project::model::Model;
use crate::{build, ship};

/// The longest chain of builds that is put in order; it also ends a cycle.
const MAX_DEPTH: usize = 6;

/// Images that the cluster needs before a deploy starts, and the agent that has them.
#[derive(Debug)]
pub(super) struct LocalImages {
    builder: Builder,
    names: BTreeSet<String>,
}

impl LocalImages {
    pub(super) async fn send(&self) -> Result<(), CommandError> {
        for name in &self.names {
            self.builder.send(name).await?;
        }
        Ok(())
    }
}

/// Builds if `builds` is set, and gives services the references that their images will have in the cluster.
///
/// # Errors
/// When a build fails, or was left out and its image is missing.
pub(super) async fn prepare(
    client: &Client,
    project: &Project,
    stack: &mut Translated,
    builds: bool,
) -> Result<Option<LocalImages>, CommandError> {
    let model = &project.model;
    let specs = stack.spec.services.iter_mut().filter_map(|service| service.spec.as_mut());
    let mut images: Vec<_> = specs
        .filter_map(|spec| {
            let (key, _) = stack.names.iter().find(|(_, name)| **name == spec.name)?;
            Some((key.as_str(), model.services.get(key)?, &mut spec.container.as_mut()?.image))
        })
        .filter(|(_, service, _)| service.build.is_some() || service.pull_policy != "always")
        .collect();
    if images.is_empty() {
        return Ok(None);
    }
    images.sort_by_key(|(key, ..)| depth(model, key, MAX_DEPTH));
    let builder = Builder::find(client).await?;
    // All builds first: a service may use the image that another one builds.
    for (key, service, image) in images.iter().filter(|_| builds) {
        let Some(build) = &service.build else { continue };
        let located = |error| project.locate(key, "build", error);
        let request = build::compose::request(image, build, model).map_err(located)?;
        let builder = builder.as_ref().ok_or_else(ship::no_node).map_err(located)?;
        builder.build(image, &request).await.map_err(located)?;
    }
    let mut names = BTreeSet::new();
    for (key, service, image) in images {
        let is_built = service.build.is_some();
        let reference = match &builder {
            Some(builder) => builder.reference(image, is_built).await?,
            None => None,
        };
        if let Some(reference) = reference {
            names.insert(std::mem::replace(image, reference));
        } else if is_built && service.image.is_none() {
            let error = CommandError::new(Kind::NotFound, format!("image {image} has not been built"));
            return Err(project.locate(key, "build", error.hint("deploy without --no-build")));
        }
    }
    Ok(builder.map(|builder| LocalImages { builder, names }))
}

/// How many builds have to come before that of a service: `additional_contexts` may name other services' images.
fn depth(model: &Model, service: &str, limit: usize) -> usize {
    let build = model.services.get(service).and_then(|service| service.build.as_ref()).filter(|_| limit > 0);
    let contexts = build.into_iter().flat_map(|build| build.additional_contexts.values());
    let others = contexts.filter_map(|source| source.strip_prefix("service:"));
    others.map(|other| 1 + depth(model, other, limit - 1)).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_built_after_those_whose_images_it_uses() {
        let directory = tempfile::tempdir().unwrap();
        let uses = |other: &str| {
            format!("{{build: {{context: ., additional_contexts: {{base: 'service:{other}'}}}}}}")
        };
        let yaml = format!("services: {{a: {}, b: {}, c: {{build: .}}}}", uses("b"), uses("c"));
        let model = crate::project::tests::load(directory.path(), &yaml).model;
        assert_eq!(["a", "b", "c"].map(|key| depth(&model, key, MAX_DEPTH)), [2, 1, 0]);
        assert_eq!(depth(&model, "a", 1), 1);
    }
}
