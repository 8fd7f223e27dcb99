//! Which containers of this host write which volumes and paths.

use agent_engine::{Container, Engine};
use agent_task::overlap::{Data, Writer};
use container_spec::mount::{Kind, Mount};
use container_spec::task::STACK_LABEL;

const COMPOSE_PROJECT_LABEL: &str = "com.docker.compose.project";

/// Every container that mounts data writable, running or not.
pub fn writers(engine: &Engine) -> Vec<Writer> {
    engine
        .list_where(|config| !config.mounts.is_empty())
        .iter()
        .filter_map(|container| writer(container))
        .collect()
}

/// Whether somebody has started the task's stack with `docker compose`, on data that the task would write too.
pub(crate) fn is_replaced_by_compose(engine: &Engine, container: &Container) -> bool {
    let Some(stack) = container.config.labels.get(STACK_LABEL) else { return false };
    let Some(own) = writer(container) else { return false };

    writers(engine).iter().any(|other| {
        let is_of_compose = other.task.is_none() && other.compose_project.as_ref() == Some(stack);
        let shares_data = other.data.iter().any(|theirs| own.data.iter().any(|data| data.overlaps(theirs)));
        other.is_running && is_of_compose && shares_data
    })
}

fn writer(container: &Container) -> Option<Writer> {
    let config = &container.config;
    let source = |mount: &Mount| match mount.kind {
        Kind::Bind => Data::Path(mount.source.clone().into()),
        _ => Data::Volume(mount.source.clone()),
    };
    let data: Vec<Data> = config.mounts.iter().filter(|mount| mount.writes_data()).map(source).collect();
    (!data.is_empty()).then(|| Writer {
        name: container.name.clone(),
        task: config.task.clone(),
        compose_project: config.labels.get(COMPOSE_PROJECT_LABEL).cloned(),
        is_running: container.state.is_alive(),
        data,
    })
}
