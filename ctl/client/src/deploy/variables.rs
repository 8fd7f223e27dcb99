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
    if !project.of_cluster.variables.contains_key("") || !dot_env.exists() {
        return Vec::new();
    }

    let mut warnings = Vec::new();
    for mount in stack.project_mounts.iter().filter(|mount| dot_env.starts_with(&mount.source)) {
        let mut uses = project.files.variable_uses().services.iter();
        let used = uses.find(|used| stack.names.get(&used.service) == Some(&mount.service));

        if !used.is_some_and(|used| used.env_files.iter().any(|read| read.file.is_empty())) {
            let advice = "add `env_file: .env` to the service";
            warnings.push(format!(
                "{}: the mounted .env does not have the stack's variables; {advice}",
                mount.position
            ));
        }
    }
    warnings.dedup();
    warnings
}

pub(super) fn specs(stack: &Translated) -> impl Iterator<Item = &ServiceSpec> {
    stack.spec.services.iter().flat_map(|service| &service.spec)
}

pub(super) fn environment_of(spec: &ServiceSpec) -> &[String] {
    spec.container.as_ref().map_or(&[], |container| &container.env)
}
