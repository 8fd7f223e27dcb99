//! The images of a stack that come from this machine instead of a registry: those that the file builds, and those that
//! were built or loaded here before.

use std::collections::{BTreeMap, BTreeSet};

use compose::Translated;
use container_spec::architecture::image_name;
use container_spec::image::familiar;
use container_spec::trust::Policy;
use proto::v1::{Node, ServiceSpec, node::Availability};

use super::builder::{Builder, Share};
use super::preview::{self, Hosts};
use super::{image_of, sources};
use crate::build::compose::ImageIds;
use crate::build::{Outcome, Request};
use crate::client::Client;
use crate::error::{CommandError, Kind};
use crate::project::Project;
use crate::project::model::{Build, Model, Service};
use crate::ship::Source;
use crate::{build, ship};

/// A service that may have a local image: its key in the file, what the file says, and what the cluster will get.
type Candidate<'a> = (&'a str, &'a Service, &'a mut ServiceSpec);

/// Images that the cluster needs before a deploy starts, by their names.
#[derive(Debug)]
pub(super) struct LocalImages {
    builder: Builder,
    sources: BTreeMap<String, Source>,
}

impl LocalImages {
    /// Blobs that the cluster has already are not sent again.
    pub(super) async fn send(&mut self, client: &Client) -> Result<(), CommandError> {
        for (name, source) in &self.sources {
            self.builder.identify().await?;
            ship::send(client, name, source, &self.builder.node_id, ship::DEFAULT_COPIES.into()).await?;
        }
        Ok(())
    }
}

/// An image that the project builds.
#[derive(Debug)]
struct Made {
    source: Option<Source>,
    /// Of everything that went into it, if all its builders say.
    sources_digest: Option<String>,
}

/// Builds if `builds` is set, and gives services the references that their images will have in the cluster. A deployed
/// image that was built from the same sources stays.
pub(super) async fn prepare(
    client: &Client,
    project: &Project,
    stack: &mut Translated,
    deployed: &[ServiceSpec],
    hosts: &Hosts,
    builds: bool,
) -> Result<Option<LocalImages>, CommandError> {
    let model = &project.model;
    let specs = stack.spec.services.iter_mut().filter_map(|service| service.spec.as_mut());
    let mut services: Vec<Candidate<'_>> = specs
        .filter_map(|spec| {
            let (key, _) = stack.names.iter().find(|(_, name)| **name == spec.name)?;
            Some((key.as_str(), model.services.get(key)?, spec))
        })
        .filter(|(_, service, _)| service.build.is_some() || service.pull_policy != "always")
        // A file often has `build` for development, beside the image that CI pushes.
        .filter(|(_, service, spec)| service.image.is_none() || !crate::service::follows_tag(spec))
        .collect();
    if services.is_empty() {
        return Ok(None);
    }
    let order = build_order(model);
    services.sort_by_cached_key(|(key, ..)| order.iter().position(|other| other == key));
    let Some(mut builder) = Builder::find(client).await? else {
        let built = services
            .iter()
            .find(|(_, service, _)| service.build.is_some() && (builds || service.image.is_none()));
        return built.map_or(Ok(None), |(key, ..)| Err(project.locate(key, "build", ship::no_node())));
    };
    // All builds first: a service may use the image that another one builds.
    let mut made = make_all(client, project, &mut builder, &services, hosts, builds).await?;
    let mut sources = BTreeMap::new();
    for (key, service, spec) in services {
        let image = image_of(spec).to_owned();
        if !made.contains_key(&image) {
            let mut source = builder.image(&image, false).await?.map(Source::from);
            if source.is_some() && needs_registry(client, &image).await? {
                source = None;
            }
            made.insert(image.clone(), Made { source, sources_digest: None });
        }
        let Some(Made { source: Some(source), sources_digest }) = made.get(&image) else {
            if service.build.is_some() && service.image.is_none() {
                let error = CommandError::new(Kind::NotFound, format!("image {image} has not been built"));
                return Err(project.locate(key, "build", error.hint("deploy without --no-build")));
            }
            keep_loaded(client, spec, deployed).await?;
            continue;
        };
        let reference = &source.reference;
        let digest = sources_digest.as_deref();
        let before = deployed.iter().find(|old| old.name == spec.name);
        // A new service takes the image of the deployed ones that it shares it with.
        let equivalent =
            before.into_iter().chain(deployed).find_map(|old| sources::equivalent(old, digest?, reference));
        let origin = digest.or(sources::of_loaded(&image)).map(str::to_owned);
        spec.container.get_or_insert_default().image = match equivalent {
            Some(old) if old != reference && ship::is_in_cluster(&client.target, old).await? => {
                old.to_owned()
            }
            _ => {
                sources.insert(image, source.clone());
                reference.clone()
            }
        };
        sources::record(spec, before, origin.as_deref());
    }
    Ok(Some(LocalImages { builder, sources }))
}

/// For a local image that this machine lacks, as after a recovery, takes the one that an earlier deploy has sent.
async fn keep_loaded(
    client: &Client,
    spec: &mut ServiceSpec,
    deployed: &[ServiceSpec],
) -> Result<(), CommandError> {
    let name = image_of(spec).to_owned();
    let before = deployed.iter().find(|old| old.name == spec.name);

    if let Some(sent) = before.into_iter().chain(deployed).find_map(|old| sources::loaded_as(old, &name))
        && ship::is_in_cluster(&client.target, sent).await?
    {
        client.warn(&format!("image {name} is not on the host that deploys, so service {} gets the one that was deployed under that name", spec.name));
        sent.clone_into(&mut spec.container.get_or_insert_default().image);
        sources::record(spec, before, Some(&name));
    }
    Ok(())
}

/// Whether a local image must not stand in for this name: the cluster's own registry has the repository, or a trust rule
/// asks something of it or of local images.
async fn needs_registry(client: &Client, image: &str) -> Result<bool, CommandError> {
    let settings = match client.target.registry().await?.get_registry(proto::v1::GetRegistryRequest {}).await
    {
        Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(false),
        settings => settings?.into_inner(),
    };
    let policy = client.target.trust().await?.get_trust_policy(proto::v1::GetTrustPolicyRequest {}).await?;
    let policy = Policy::from(policy.into_inner());
    let refuses_local = policy.local_rule().is_some_and(|rule| !rule.warn && !rule.accepts(&[]));
    Ok(container_spec::image::registry(image) == settings.host
        || policy.restricts_name(image)
        || refuses_local)
}

/// Builds the images of the services that have `build`; without `builds`, finds those that were built before.
async fn make_all(
    client: &Client,
    project: &Project,
    builder: &mut Builder,
    services: &[Candidate<'_>],
    hosts: &Hosts,
    builds: bool,
) -> Result<BTreeMap<String, Made>, CommandError> {
    let mut made = BTreeMap::new();
    if services.iter().all(|(_, service, _)| service.build.is_none()) {
        return Ok(made);
    }
    builder.identify().await?;
    let nodes = ship::ready_nodes(&client.target).await?;
    let platforms = platforms(client, services).await?;
    // By the builder's architecture.
    let mut built_before: BTreeMap<String, Built<'_>> = BTreeMap::new();
    for (key, service, spec) in services {
        let Some(build) = &service.build else { continue };
        let image = image_of(spec);
        let shares = builder.share_out(&platforms[key], &nodes);
        let is_mixed = shares.len() > 1;
        let mut parts = Vec::new();
        let mut digests = Vec::new();
        for share in &shares {
            let mut name = image.to_owned();
            if builds {
                let before = built_before.entry(share.builder.architecture.clone()).or_default();
                let mut request = request(image, build, &project.model, share, before);
                if let (Ok(request), Some(_)) = (&mut request, project.files.preview()) {
                    preview::restrict_build(request, hosts);
                }
                let outcome = async { share.builder.build(image, &request?).await }.await;
                let outcome =
                    outcome.map_err(|error| if is_mixed { for_architecture(error, share) } else { error });
                if let Outcome::Built(built) = outcome.map_err(|error| project.locate(key, "build", error))? {
                    name = built.image_id.unwrap_or(name);
                    before.add(
                        key,
                        image,
                        &name,
                        built.metadata["image.name"].as_str().is_some_and(|names| !names.is_empty()),
                    );
                    digests.push(built.sources_digest);
                }
            }
            parts.extend(share.builder.image(&name, true).await?);
        }
        let digests: Option<Vec<String>> = digests.into_iter().collect();
        let sources_digest = digests.filter(|all| !all.is_empty()).map(|all| all.join("+"));
        let name = preview::image_name(&project.files, key).unwrap_or_else(|| image.to_owned());
        made.insert(image.to_owned(), Made { source: Source::join(&name, parts).await?, sources_digest });
    }
    Ok(made)
}

/// What one builder has built in this deploy.
#[derive(Debug, Default)]
struct Built<'a> {
    ids: ImageIds<'a>,
    /// Named contexts that stand in for the tags that the user may not set, for `FROM` in later builds.
    untagged: BTreeMap<String, String>,
}

impl<'a> Built<'a> {
    fn add(&mut self, key: &'a str, image: &str, id: &str, is_tagged: bool) {
        self.ids.insert(key, id.to_owned());
        if !is_tagged {
            let name = familiar(image).trim_end_matches(":latest");
            self.untagged.insert(name.to_owned(), format!("docker-image://{image}@{id}"));
        }
    }
}

fn request(
    image: &str,
    build: &Build,
    model: &Model,
    share: &Share,
    before: &Built<'_>,
) -> Result<Request, CommandError> {
    let mut request = build::compose::request(image, build, model, &before.ids)?;
    request.named_contexts = before.untagged.clone().into_iter().chain(request.named_contexts).collect();
    let is_native = share.platforms == [format!("linux/{}", share.builder.architecture)];
    request.platforms =
        if is_native && build.platforms.is_empty() { Vec::new() } else { share.platforms.clone() };
    Ok(request)
}

fn for_architecture(error: CommandError, share: &Share) -> CommandError {
    let message = format!("cannot build for {}: {error}", share.platforms.join(", "));
    CommandError { message, ..error }
        .hint("to leave out an architecture, set build.platforms, or a constraint on node.platform.arch")
}

/// What each image is built for, by service: what the file says, or else the architectures of the nodes that may run
/// it, or an image that is built on it.
async fn platforms<'a>(
    client: &Client,
    services: &[Candidate<'a>],
) -> Result<BTreeMap<&'a str, BTreeSet<String>>, CommandError> {
    let mut all: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    // In reverse order of building: those that use an image come before it.
    for (key, service, spec) in services.iter().rev() {
        let Some(build) = &service.build else { continue };
        let mut wanted: BTreeSet<String> = build.platforms.iter().cloned().collect();
        if wanted.is_empty() {
            wanted = all.remove(key).unwrap_or_default();
            for (.., user) in services.iter().filter(|(.., other)| image_of(other) == image_of(spec)) {
                let constraints =
                    user.container.iter().flat_map(|container| container.placement_constraints.clone());
                let nodes = ship::ready_nodes_matching(&client.target, constraints.collect()).await?;
                let takes_tasks = |node: &&Node| node.availability() != Availability::Drain;
                wanted.extend(
                    nodes
                        .iter()
                        .filter(takes_tasks)
                        .map(|node| format!("linux/{}", image_name(&node.architecture))),
                );
            }
        }
        for base in build.additional_contexts.values().filter_map(|source| source.strip_prefix("service:")) {
            if let Some((base, ..)) = services.iter().find(|(other, ..)| *other == base) {
                all.entry(base).or_default().extend(wanted.clone());
            }
        }
        all.insert(key, wanted);
    }
    Ok(all)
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
