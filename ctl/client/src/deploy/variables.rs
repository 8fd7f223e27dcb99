//! What a deploy does about variables once the files are translated: it reports how they are used, and keeps the secrets of
//! one environment out of another.

use std::collections::{BTreeMap, BTreeSet};

use compose::{FileSecret, STACK_LABEL, Translated};
use proto::v1::{ListServicesRequest, ServiceSpec, VariableUses};

use super::commit;
use crate::error::{CommandError, Kind};
use crate::project::Project;
use crate::target::Target;
use crate::view::stack::local_name;

/// A shorter value is in other values by chance.
const MIN_SECRET_BYTES: usize = 6;

/// How the services use variables. `None` unless that gives each of them exactly the environment that it has.
pub(super) fn uses(project: &Project, stack: &Translated) -> Option<VariableUses> {
    let mut uses = project.files.variable_uses().clone();
    for used in &mut uses.services {
        used.service = stack.names.get(&used.service)?.clone();
    }

    let specs: BTreeMap<&str, &ServiceSpec> = specs(stack).map(|spec| (spec.name.as_str(), spec)).collect();
    for used in &uses.services {
        let environment = uses.environment(used, &project.of_cluster.variables).ok()?;
        if environment != environment_of(specs.get(used.service.as_str())?) {
            return None;
        }
    }
    Some(uses)
}

/// A program that reads its own `.env` does not see the stack's variables in it.
pub(super) fn mounted_file_warnings(project: &Project, stack: &Translated) -> Vec<String> {
    let dot_env = project.files.directory().join(".env");
    let mounts = stack.project_mounts.iter().filter(|mount| mount.source == dot_env);

    let warning = |mount: &compose::ProjectMount| {
        format!(
            "{}: the mounted .env does not have the stack's variables; add `env_file: .env` to the service",
            mount.position
        )
    };
    if project.of_cluster.variables.contains_key("") { mounts.map(warning).collect() } else { Vec::new() }
}

/// Finds secrets that a second stack of one project would get from this machine's env files, and that another stack runs with.
/// That is how staging gets the passwords of production.
///
/// # Errors
/// If there are any, and the stack has variables of its own: then its values are meant to come from there.
pub(super) async fn borrowed_secrets(
    target: &Target,
    project: &Project,
    stack: &Translated,
    deployed: &[ServiceSpec],
) -> Result<Option<String>, CommandError> {
    let mut secrets: Vec<&FileSecret> = project.files.file_secrets().iter().collect();
    let of_stack = || project.of_cluster.variables.values().flat_map(BTreeMap::values);
    secrets.retain(|secret| {
        let is_new = !deployed.iter().any(|spec| has_value(spec, secret));
        is_new
            && specs(stack).any(|spec| has_value(spec, secret))
            && !of_stack().any(|value| *value == secret.value)
    });
    if !project.of_cluster.is_renamed || secrets.is_empty() {
        return Ok(None);
    }

    let listed = target.control().await?.list_services(ListServicesRequest {}).await?;
    let mut siblings: Vec<ServiceSpec> =
        listed.into_inner().services.into_iter().filter_map(|one| one.spec).collect();
    siblings.retain(|spec| is_of_same_project(spec, project.name(), stack));

    let mut names = BTreeSet::new();
    let mut files = BTreeSet::new();
    let mut others = BTreeSet::new();
    for secret in secrets {
        let Some(other) = siblings.iter().find(|spec| has_value(spec, secret)) else { continue };
        // What is in git is the same everywhere on purpose.
        if !commit::is_tracked(&secret.file).await {
            let file = secret.file.strip_prefix(project.files.directory()).unwrap_or(&secret.file);
            names.insert(secret.name.as_str());
            files.insert(file.display().to_string());
            others.extend(other.labels.get(STACK_LABEL));
        }
    }
    let Some(example) = names.first().copied() else { return Ok(None) };

    let problem = format!(
        "{} would get the same {} as stack {}, from {}",
        project.name(),
        compose::short_list(names),
        compose::short_list(others),
        compose::short_list(files)
    );
    let whose = match project.files.preview() {
        Some(preview) => format!("-p {} --previews", preview.of),
        None => format!("-p {}", project.name()),
    };
    let advice = format!("give it its own:  ctl env set {whose} {example}=VALUE");

    if project.of_cluster.variables.is_empty() {
        return Ok(Some(format!("{problem}; {advice}")));
    }
    Err(CommandError::new(Kind::Invalid, problem)
        .hint(advice)
        .hint("if it is meant to be shared, set it to that same value"))
}

/// Whether it is of another stack that is no preview, and has the name of one of this project's services.
fn is_of_same_project(spec: &ServiceSpec, own_stack: &str, stack: &Translated) -> bool {
    let Some(other) = spec.labels.get(STACK_LABEL).filter(|name| *name != own_stack) else { return false };
    let is_preview = spec
        .container
        .iter()
        .any(|container| container.labels.contains_key(container_spec::preview::PREVIEW_LABEL));

    !is_preview
        && stack.names.values().any(|name| local_name(own_stack, name) == local_name(other, &spec.name))
}

fn specs(stack: &Translated) -> impl Iterator<Item = &ServiceSpec> {
    stack.spec.services.iter().flat_map(|service| &service.spec)
}

fn environment_of(spec: &ServiceSpec) -> &[String] {
    spec.container.as_ref().map_or(&[], |container| &container.env)
}

fn has_value(spec: &ServiceSpec, secret: &FileSecret) -> bool {
    let mut entries = environment_of(spec).iter().filter_map(|entry| entry.split_once('='));

    entries.any(|(name, value)| {
        (name, value) == (&secret.name, &secret.value)
            || secret.value.len() >= MIN_SECRET_BYTES && value.contains(&secret.value)
    })
}
