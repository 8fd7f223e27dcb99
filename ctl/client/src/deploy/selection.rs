//! Narrows a deploy to the services that the command line names, and sets the numbers of replicas that it asks for.

use std::collections::BTreeSet;

use compose::Translated;
use proto::v1::{ServiceSpec, StackService};

use super::Options;
use crate::error::{CommandError, Kind};
use crate::project::Project;

pub(super) fn apply(
    project: &Project,
    stack: &mut Translated,
    deployed: &[ServiceSpec],
    options: &Options,
) -> Result<(), CommandError> {
    for service in &mut stack.spec.services {
        let is_stopped =
            |old: &ServiceSpec| old.name == name_of(service) && old.replicas == 0 && old.autoscale.is_none();
        if options.starts_stopped && deployed.iter().any(is_stopped) {
            service.keep_replicas = false;
        }
    }
    for (key, replicas) in &options.scale {
        let name = cluster_name(stack, key)?;
        for service in stack.spec.services.iter_mut().filter(|service| name_of(service) == name) {
            service.keep_replicas = false;
            service.spec.get_or_insert_default().replicas = *replicas;
        }
    }
    if options.services.is_empty() {
        return Ok(());
    }

    let mut waiting = Vec::new();
    for key in &options.services {
        waiting.push(cluster_name(stack, key)?);
        let steps = stack.names.iter().filter(|(other, _)| project.files.step_of(other) == Some(key));
        waiting.extend(steps.map(|(_, name)| name.clone()));
    }
    let mut selected = BTreeSet::new();
    while let Some(name) = waiting.pop() {
        let service = stack.spec.services.iter().find(|service| name_of(service) == name);
        if selected.insert(name) && !options.no_deps {
            waiting.extend(
                service
                    .into_iter()
                    .flat_map(|service| &service.depends_on)
                    .map(|other| other.service.clone()),
            );
        }
    }

    stack.spec.is_partial = true;
    stack.spec.services.retain(|service| selected.contains(name_of(service)));
    stack.project_mounts.retain(|mount| selected.contains(&mount.service));
    for service in &mut stack.spec.services {
        let exists =
            |name: &String| selected.contains(name) || deployed.iter().any(|spec| spec.name == *name);
        service.depends_on.retain(|other| exists(&other.service));
    }
    Ok(())
}

fn name_of(service: &StackService) -> &str {
    service.spec.as_ref().map_or("", |spec| &spec.name)
}

fn cluster_name(stack: &Translated, key: &str) -> Result<String, CommandError> {
    stack.names.get(key).cloned().ok_or_else(|| {
        CommandError::new(Kind::NotFound, format!("the Compose file has no service {key:?}"))
            .hint(format!("its services: {}", Vec::from_iter(stack.names.keys().cloned()).join(", ")))
            .hint("to name the stack, write  -p STACK")
    })
}
