//! Which containers of this host write which volumes and paths.

use agent_engine::{Container, Engine};
use agent_task::overlap::{Data, Writer};
use container_spec::mount::{Kind, Mount};

const COMPOSE_PROJECT_LABEL: &str = "com.docker.compose.project";

/// Every container that mounts data writable, running or not.
pub fn writers(engine: &Engine) -> Vec<Writer> {
    engine
        .list_where(|config| !config.mounts.is_empty())
        .iter()
        .filter_map(|container| writer(container))
        .collect()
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
