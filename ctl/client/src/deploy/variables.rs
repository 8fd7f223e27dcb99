//! Reports how the translated files use variables, so that the controllers can change them without the files.

use std::collections::BTreeMap;

use compose::Translated;
use proto::v1::{ServiceSpec, VariableUses};

use crate::project::Project;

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
    let mounts =
        stack.project_mounts.iter().filter(|mount| dot_env.starts_with(&mount.source) && dot_env.exists());

    let warning = |mount: &compose::ProjectMount| {
        format!(
            "{}: the mounted .env does not have the stack's variables; add `env_file: .env` to the service",
            mount.position
        )
    };
    if project.of_cluster.variables.contains_key("") { mounts.map(warning).collect() } else { Vec::new() }
}

pub(super) fn specs(stack: &Translated) -> impl Iterator<Item = &ServiceSpec> {
    stack.spec.services.iter().flat_map(|service| &service.spec)
}

pub(super) fn environment_of(spec: &ServiceSpec) -> &[String] {
    spec.container.as_ref().map_or(&[], |container| &container.env)
}
