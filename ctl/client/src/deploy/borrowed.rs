//! Keeps the secrets of one environment out of another. Staging gets the passwords of production from the env files on the
//! machine that deploys both: as variables, in a mounted folder, or in an image.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use compose::{FileSecret, STACK_LABEL, Translated};
use container_spec::variables::looks_secret;
use dockerignore::Patterns;
use proto::v1::{ListServicesRequest, ServiceSpec};

use super::variables::{environment_of, specs};
use crate::error::{CommandError, Kind};
use crate::project::Project;
use crate::project::model::Build;
use crate::target::Target;
use crate::view::stack::local_name;
use crate::{git, input};

/// A shorter value is in other values by chance.
const MIN_SECRET_BYTES: usize = 6;

/// How a secret of an env file reaches the stack's containers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Way {
    Mount,
    Build,
    Variable,
}

/// Describes the secrets that a second stack of one project would get, and that another stack runs with.
///
/// # Errors
/// If there are any, and the stack has variables of its own: then its values are meant to come from there.
pub(super) async fn secrets(
    target: &Target,
    project: &Project,
    stack: &Translated,
    deployed: &[ServiceSpec],
) -> Result<Option<String>, CommandError> {
    if !project.of_cluster.is_renamed {
        return Ok(None);
    }
    let mut arriving = arriving(project, stack, deployed);
    if arriving.is_empty() {
        return Ok(None);
    }

    let listed = target.control().await?.list_services(ListServicesRequest {}).await?;
    let mut siblings: Vec<ServiceSpec> =
        listed.into_inner().services.into_iter().filter_map(|one| one.spec).collect();
    siblings.retain(|spec| is_of_same_project(spec, project.name(), stack));
    arriving.retain(|secret, _| siblings.iter().any(|spec| has_value(spec, secret)));

    // What is in git is the same everywhere on purpose.
    for file in BTreeSet::from_iter(arriving.keys().map(|secret| secret.file.clone())) {
        if git::is_tracked(&file).await {
            arriving.retain(|secret, _| secret.file != file);
        }
    }

    let Some((first, way)) = arriving.iter().min_by_key(|(_, way)| **way) else { return Ok(None) };
    let names = BTreeSet::from_iter(
        arriving.keys().filter(|secret| secret.file == first.file).map(|secret| &secret.name),
    );
    let others =
        siblings.iter().filter(|spec| has_value(spec, first)).filter_map(|spec| spec.labels.get(STACK_LABEL));
    let file = first.file.strip_prefix(project.files.directory()).unwrap_or(&first.file).display();

    let problem = format!(
        "{} would get the same {} as stack {}, from {file}",
        project.name(),
        compose::short_list(names),
        compose::short_list(BTreeSet::from_iter(others)),
    );
    let whose = match project.files.preview() {
        Some(preview) => format!("-p {} --previews", preview.of),
        None => format!("-p {}", project.name()),
    };
    let advice = match way {
        Way::Variable => format!("give it its own:  ctl env set {whose} {}=VALUE", first.name),
        Way::Mount => format!(
            "a service mounts that file; deploy from a copy of the folder that has this stack's own {file}"
        ),
        Way::Build => format!("a build can copy that file into its image; add {file} to .dockerignore"),
    };

    if project.of_cluster.variables.is_empty() {
        return Ok(Some(format!("{problem}; {advice}")));
    }
    Err(CommandError::new(Kind::Invalid, problem)
        .hint(advice)
        .hint("if it is meant to be shared, set it to that same value"))
}

/// The secrets of this machine's env files that would reach the stack, and that are not its own.
fn arriving(project: &Project, stack: &Translated, deployed: &[ServiceSpec]) -> BTreeMap<FileSecret, Way> {
    let mut secrets = project.files.file_secrets().to_vec();
    secrets.extend(secrets_in(&project.files.directory().join(".env")));

    let own: BTreeSet<&String> = project.of_cluster.variables.values().flat_map(BTreeMap::values).collect();
    secrets.retain(|secret| {
        !own.contains(&secret.value) && !deployed.iter().any(|spec| has_value(spec, secret))
    });

    let mut ways = BTreeMap::new();
    let mut arriving = BTreeMap::new();
    for secret in secrets {
        let of_file =
            *ways.entry(secret.file.clone()).or_insert_with(|| way_of_file(project, stack, &secret.file));
        let as_variable = specs(stack).any(|spec| has_value(spec, &secret)).then_some(Way::Variable);

        if let Some(way) = of_file.or(as_variable) {
            arriving.insert(secret, way);
        }
    }
    arriving
}

/// With `--env-file`, Compose does not read `.env`, but a mount or an image still has it.
fn secrets_in(file: &Path) -> Vec<FileSecret> {
    if !file.is_file() {
        return Vec::new();
    }

    let options = compose::Options { working_dir: file.with_file_name(""), ..compose::Options::default() };
    let (mut values, _) = compose::read_env_file(file, &options).unwrap_or_default();
    values.retain(|name, value| looks_secret(name, value));
    values.into_iter().map(|(name, value)| FileSecret { file: file.to_owned(), name, value }).collect()
}

/// How the file itself reaches containers, if it does.
fn way_of_file(project: &Project, stack: &Translated, file: &Path) -> Option<Way> {
    if stack.project_mounts.iter().any(|mount| file.starts_with(&mount.source)) {
        return Some(Way::Mount);
    }

    let mut builds = project.model.services.values().filter_map(|service| service.build.as_ref());
    builds.any(|build| is_in_context(build, file)).then_some(Way::Build)
}

fn is_in_context(build: &Build, file: &Path) -> bool {
    let Some(context) = build.context.as_deref().map(Path::new) else { return false };
    let Ok(path) = file.strip_prefix(context) else { return false };

    // The Dockerfile's own ignore file replaces that of the context.
    let of_dockerfile = format!("{}.dockerignore", build.dockerfile.as_deref().unwrap_or("Dockerfile"));
    let rules =
        [&of_dockerfile, ".dockerignore"].iter().find_map(|name| input::read_text(context.join(name)).ok());
    let path = path.to_string_lossy().replace('\\', "/");
    !Patterns::parse(&rules.unwrap_or_default()).is_ok_and(|ignored| ignored.exclude(&path))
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

fn has_value(spec: &ServiceSpec, secret: &FileSecret) -> bool {
    let mut entries = environment_of(spec).iter().filter_map(|entry| entry.split_once('='));

    entries.any(|(name, value)| {
        (name, value) == (&secret.name, &secret.value)
            || secret.value.len() >= MIN_SECRET_BYTES && value.contains(&secret.value)
    })
}
