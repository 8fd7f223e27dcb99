//! Rewrites the services of a preview: other hosts, no ports, one replica that sleeps, and no writes to paths of nodes.
//! Loading has made its volumes, networks and secrets its own. The controller refuses whatever is still shared. Pure.

mod hosts;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use compose::{Preview, STACK_LABEL, Translated};
use container_spec::autoscale::Autoscale;
use container_spec::mount::{self, Storage, looks_like_file};
use container_spec::preview::{PREVIEW_LABEL, image_prefix, stack_name};
use proto::v1::service_spec::Mode;
use proto::v1::{Mount, MountKind, PreviewRequest, ServiceSpec, StackSpec};

pub(super) use self::hosts::Hosts;
use super::project_files::place;
use crate::build::Request;
use crate::view::stack::local_name;

/// How a preview is deployed.
#[derive(Debug, Clone, Default)]
pub struct PreviewOptions {
    /// The stack whose volumes its new ones are cloned from; empty: none.
    pub data_from: String,
    /// They are restored from its newest backups until this time instead; zero: from the latest.
    pub backup_until_ms: Option<u64>,
    /// Its hosts are one label below this domain; empty: below those of the file.
    pub domain: String,
    /// It expires this long after the deploy; zero: the cluster's default.
    pub ttl: Duration,
    /// The most previews of its stack; zero: the cluster's default.
    pub max_previews: u32,
}

/// The default is that of an ordinary stack.
#[derive(Debug, Default)]
pub(super) struct Rewritten {
    pub(super) request: Option<PreviewRequest>,
    pub(super) hosts: Hosts,
    /// For the plan.
    pub(super) notes: Vec<String>,
}

/// If all hosts of the stack are directly below the cluster's default domain, those of its previews are too.
pub(super) fn with_default_domain(
    options: &PreviewOptions,
    stack: &Translated,
    domain: &str,
) -> PreviewOptions {
    let mut routes =
        stack.spec.services.iter().flat_map(|service| &service.spec).flat_map(|spec| &spec.routes);
    let are_below = routes.all(|route| route.host.split_once('.').is_some_and(|(_, rest)| rest == domain));

    let mut options = options.clone();
    if options.domain.is_empty() && are_below {
        domain.clone_into(&mut options.domain);
    }
    options
}

pub(super) fn rewrite(stack: &mut Translated, preview: &Preview, options: &PreviewOptions) -> Rewritten {
    let name = stack_name(&preview.of, &preview.label);
    let routes = stack.spec.services.iter().flat_map(|service| &service.spec).flat_map(|spec| &spec.routes);
    let hosts = Hosts::new(&routes.map(|route| route.host.as_str()).collect(), preview, &options.domain);
    let mut notes = preview.notes.clone();
    notes.extend(hosts.notes());
    notes.extend(replace_paths(stack, &name));
    for service in &mut stack.spec.services {
        let Some(spec) = &mut service.spec else { continue };
        if !spec.ports.is_empty() || !service.unnumbered_ports.is_empty() {
            notes.push(format!("service {} publishes no port", local_name(&name, &spec.name)));
        }
        spec.ports.clear();
        service.unnumbered_ports.clear();
        hosts.apply(spec);
        shrink(spec);
    }
    let request = PreviewRequest {
        of: preview.of.clone(),
        data_from: options.data_from.clone(),
        from_backup: options.backup_until_ms.is_some(),
        backup_at_ms: options.backup_until_ms.unwrap_or_default(),
        ttl_seconds: options.ttl.as_secs(),
        max_previews: options.max_previews,
    };
    Rewritten { request: Some(request), hosts, notes }
}

/// Marks its containers and volumes, so that nodes know what to delete. Comes after the project's folders have become volumes.
pub(super) fn label(stack: &mut StackSpec) {
    for spec in stack.services.iter_mut().flat_map(|service| &mut service.spec) {
        spec.container.get_or_insert_default().labels.insert(PREVIEW_LABEL.to_owned(), "true".to_owned());
        let mounts = spec.options.iter_mut().flat_map(|options| &mut options.mounts);
        for mount in mounts.filter(|mount| mount.kind() == MountKind::Volume) {
            mount.labels.insert(PREVIEW_LABEL.to_owned(), "true".to_owned());
        }
    }
}

/// One replica, which sleeps if requests can wake it.
fn shrink(spec: &mut ServiceSpec) {
    let policy = spec.autoscale.take().and_then(|text| text.parse::<Autoscale>().ok());
    let is_off = spec.replicas == 0
        && policy.is_none()
        && matches!(spec.mode(), Mode::Replicated | Mode::ReplicatedJob);
    let is_job = matches!(spec.mode(), Mode::ReplicatedJob | Mode::GlobalJob);
    spec.replicas = (!is_off).into();
    spec.set_mode(if is_job { Mode::ReplicatedJob } else { Mode::Replicated });
    if !is_off && !is_job && spec.routes.iter().any(|route| route.redirect.is_none()) {
        let delay = policy.map(|policy| format!(",scale-down-delay={}", policy.scale_down_delay));
        spec.autoscale = Some(format!("min=0,max=1{}", delay.unwrap_or_default()));
    }
}

/// A folder of a node that any service writes becomes a volume. Other paths become read-only.
fn replace_paths(stack: &mut Translated, name: &str) -> BTreeSet<String> {
    // A path below `~` may be a node's.
    stack.project_mounts.retain(|mount| mount.read_only || !mount.is_in_home);
    let mut binds: Vec<&mut Mount> = Vec::new();
    for spec in stack.spec.services.iter_mut().flat_map(|service| &mut service.spec) {
        let is_of_project = |mount: &Mount| {
            stack.project_mounts.iter().any(|own| own.service == spec.name && own.target == mount.target)
        };
        let mounts = spec.options.iter_mut().flat_map(|options| &mut options.mounts);
        binds.extend(mounts.filter(|mount| mount.kind() == MountKind::Bind && !is_of_project(mount)));
    }
    let written: BTreeSet<String> = binds
        .iter()
        .filter(|bind| !bind.read_only && is_data_folder(&bind.source))
        .map(|bind| bind.source.clone())
        .collect();
    let mut notes = BTreeSet::new();
    for bind in binds {
        if written.contains(&bind.source) {
            notes.insert(format!("path {} is replaced by a volume", bind.source));
            *bind = Mount {
                kind: MountKind::Volume.into(),
                source: place::name(name, &bind.source),
                target: bind.target.clone(),
                read_only: bind.read_only,
                labels: [(STACK_LABEL.to_owned(), name.to_owned())].into(),
                ..Mount::default()
            };
        } else if !bind.read_only {
            notes.insert(format!("path {} is read-only", bind.source));
            bind.read_only = true;
        }
    }
    notes
}

fn is_data_folder(path: &str) -> bool {
    let bind = mount::Mount { kind: mount::Kind::Bind, source: path.to_owned(), ..mount::Mount::default() };
    bind.storage() != Storage::None && !looks_like_file(Path::new(path))
}

/// A tag or a shared cache would give the preview's code to the next deploy of production.
pub(super) fn restrict_build(request: &mut Request, hosts: &Hosts) {
    request.tags.clear();
    request.cache_to.clear();
    request.build_args.values_mut().for_each(|value| hosts.replace(value));
    request.build_args.insert("BUILDKIT_CACHE_MOUNT_NS".to_owned(), "previews".to_owned());
}

/// What the cluster calls an image that is made for a preview, so that nodes can delete it afterwards.
pub(super) fn image_name(project: &compose::Project, key: &str) -> Option<String> {
    let key = key.to_lowercase().replace(['.', '_'], "-");
    project.preview().map(|_| image_prefix(project.name()) + key.trim_matches('-'))
}
