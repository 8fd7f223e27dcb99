//! The images of a stack that come from this machine instead of a registry: those that the file builds, and those that
//! were built or loaded here before.

use std::collections::{BTreeMap, BTreeSet};

use compose::Translated;
use proto::v1::ServiceSpec;

use super::builder::Builder;
use super::{image_of, sources};
use crate::build::Outcome;
use crate::build::compose::ImageIds;
use crate::client::Client;
use crate::error::{CommandError, Kind};
use crate::project::Project;
use crate::project::model::{Model, Service};
use crate::{build, ship};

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

/// Builds if `builds` is set, and gives services the references that their images will have in the cluster. A deployed
/// image that was built from the same sources stays.
///
/// # Errors
/// When a build fails, or was left out and its image is missing.
pub(super) async fn prepare(
    client: &Client,
    project: &Project,
    stack: &mut Translated,
    deployed: &[ServiceSpec],
    builds: bool,
) -> Result<Option<LocalImages>, CommandError> {
    let model = &project.model;
    let specs = stack.spec.services.iter_mut().filter_map(|service| service.spec.as_mut());
    let mut services: Vec<_> = specs
        .filter_map(|spec| {
            let (key, _) = stack.names.iter().find(|(_, name)| **name == spec.name)?;
            Some((key.as_str(), model.services.get(key)?, spec))
        })
        .filter(|(_, service, _)| service.build.is_some() || service.pull_policy != "always")
        .collect();
    if services.is_empty() {
        return Ok(None);
    }
    let order = build_order(model);
    services.sort_by_cached_key(|(key, ..)| order.iter().position(|other| other == key));
    let builder = Builder::find(client).await?;
    // All builds first: a service may use the image that another one builds.
    let mut ids = ImageIds::new();
    let mut digests = BTreeMap::new();
    for (key, service, spec) in services.iter().filter(|_| builds) {
        let Some(build) = &service.build else { continue };
        let image = image_of(spec);
        let located = |error| project.locate(key, "build", error);
        let request = build::compose::request(image, build, model, &ids).map_err(located)?;
        let builder = builder.as_ref().ok_or_else(ship::no_node).map_err(located)?;
        if let Outcome::Built(built) = builder.build(image, &request).await.map_err(located)? {
            ids.extend(built.image_id.map(|id| (*key, id)));
            digests.insert(image.to_owned(), built.sources_digest);
        }
    }
    let mut names = BTreeSet::new();
    let mut references = BTreeMap::new();
    for (key, service, spec) in services {
        let image = image_of(spec).to_owned();
        let is_built = service.build.is_some();
        let lookup = (image.clone(), is_built);
        if let Some(builder) = builder.as_ref().filter(|_| !references.contains_key(&lookup)) {
            references.insert(lookup.clone(), builder.reference(&image, is_built).await?);
        }
        let Some(reference) = references.get(&lookup).cloned().flatten() else {
            if is_built && service.image.is_none() {
                let error = CommandError::new(Kind::NotFound, format!("image {image} has not been built"));
                return Err(project.locate(key, "build", error.hint("deploy without --no-build")));
            }
            continue;
        };
        let digest = digests.get(&image).and_then(Option::as_deref);
        let before = deployed.iter().find(|old| old.name == spec.name);
        // A new service takes the image of the deployed ones that it shares it with.
        let equivalent =
            before.into_iter().chain(deployed).find_map(|old| sources::equivalent(old, digest?, &reference));
        spec.container.get_or_insert_default().image = match equivalent {
            Some(old) if old != reference && ship::is_in_cluster(&client.target, old).await? => {
                old.to_owned()
            }
            _ => {
                names.insert(image);
                reference
            }
        };
        sources::record(spec, before, digest);
    }
    Ok(builder.map(|builder| LocalImages { builder, names }))
}

/// All services, each after those whose images it may build on: those in its `additional_contexts`, and, unless that
/// contradicts them, those in its `depends_on`.
fn build_order(model: &Model) -> Vec<&str> {
    let by_dependency = sorted(model, model.services.keys().map(String::as_str).collect(), |service| {
        service.depends_on.keys().map(String::as_str).collect()
    });
    sorted(model, by_dependency, |service| {
        let contexts = service.build.iter().flat_map(|build| build.additional_contexts.values());
        contexts.filter_map(|source| source.strip_prefix("service:")).collect()
    })
}

/// Keeps the order of `keys`, except that what a service needs comes before it. A cycle is cut where it closes.
fn sorted<'a>(model: &'a Model, keys: Vec<&'a str>, needs: fn(&Service) -> Vec<&str>) -> Vec<&'a str> {
    let mut order = Vec::new();
    let mut seen = BTreeSet::new();
    let mut waiting: Vec<_> = keys.into_iter().rev().map(|key| (key, false)).collect();
    while let Some((key, is_ready)) = waiting.pop() {
        if is_ready {
            order.push(key);
        } else if seen.insert(key) {
            waiting.push((key, true));
            waiting.extend(model.services.get(key).into_iter().flat_map(needs).map(|other| (other, false)));
        }
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(services: &str) -> String {
        let directory = tempfile::tempdir().unwrap();
        let model = crate::project::tests::load(directory.path(), &format!("services: {{{services}}}")).model;
        build_order(&model).concat()
    }

    #[test]
    fn a_service_is_built_after_those_whose_images_it_may_use() {
        let uses = |other: &str| {
            format!("{{build: {{context: ., additional_contexts: {{base: 'service:{other}'}}}}}}")
        };
        let after = |other: &str| format!("{{build: ., depends_on: [{other}]}}");
        assert_eq!(order(&format!("a: {}, b: {}, c: {{build: .}}", uses("b"), uses("c"))), "cba");
        assert_eq!(order(&format!("a: {}, b: {}, c: {{build: .}}", after("b"), uses("c"))), "cba");
        assert_eq!(order(&format!("a: {}, b: {}", after("b"), uses("a"))), "ab");
    }
}
