//! How far a caller gets: whom the controllers let into containers, but not onto hosts, enters no container from which there is
//! a way to its host.

use agent_engine::container::isolation::{IpcMode, NetworkMode, Seccomp};
use agent_engine::container::mount::Kind;
use agent_engine::{ContainerConfig, Engine};
use agent_node::error;
use container_spec::isolation::capability_name;
use tonic::{Request, Status};

/// The controllers' word for it, whatever its value. A caller who sends it gets less, never more.
const CONTAINERS_ONLY: &str = "roadstead-containers-only";

/// See the module.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reach {
    pub(super) is_limited: bool,
}

impl Reach {
    pub(super) fn of<T>(request: &Request<T>) -> Self {
        Self { is_limited: request.metadata().contains_key(CONTAINERS_ONLY) }
    }

    /// Refuses a container that has more than its own. `privileged` is what a process in it is to be.
    pub(super) fn check(self, engine: &Engine, container: &str, privileged: bool) -> Result<(), Status> {
        if !self.is_limited {
            return Ok(());
        }
        let found = engine.inspect(container).map_err(|fault| error::engine(&fault))?;
        if !privileged && !leads_to_the_host(&found.config) {
            return Ok(());
        }
        Err(Status::permission_denied(format!(
            "container {} has access to files, devices, namespaces or privileges of its host, so only \
             administrators may enter it; they can allow others: ctl user allow NAME exec",
            found.name
        )))
    }
}

fn leads_to_the_host(config: &ContainerConfig) -> bool {
    let isolation = &config.isolation;
    let confinement = &isolation.confinement;
    let modes = &isolation.namespaces;
    let has_mounts = config.mounts.iter().any(|mount| mount.kind == Kind::Bind);
    // Tasks of stacks have NET_RAW by default, and it counts only on the container's own network.
    let has_capabilities = confinement.cap_add.iter().any(|name| capability_name(name) != "NET_RAW");
    let is_trusted = confinement.privileged
        || confinement.system_paths_unconfined
        || has_capabilities
        || confinement.seccomp != Seccomp::Default;
    let shares = modes.pid_host
        || modes.pid_of.is_some()
        || modes.uts_host
        || modes.cgroup_host
        || modes.user_host == Some(true)
        || modes.ipc == IpcMode::Host
        || modes.network == NetworkMode::Host;
    has_mounts || is_trusted || shares || isolation.devices != Default::default()
}

#[cfg(test)]
mod tests {
    use agent_engine::container::mount::Mount;

    use super::*;

    #[test]
    fn an_ordinary_container_leads_nowhere_and_any_other_to_its_host() {
        let volume = Mount { kind: Kind::Volume, ..Mount::default() };
        let ordinary = ContainerConfig { mounts: vec![volume], ..ContainerConfig::default() };
        assert!(!leads_to_the_host(&ordinary));
        let mut task_of_stack = ordinary.clone();
        task_of_stack.isolation.grant_compose_defaults();
        assert!(!leads_to_the_host(&task_of_stack));
        let changes: [fn(&mut ContainerConfig); 8] = [
            |config| config.mounts.push(Mount { kind: Kind::Bind, ..Mount::default() }),
            |config| config.isolation.confinement.privileged = true,
            |config| config.isolation.confinement.cap_add.push("SYS_ADMIN".into()),
            |config| config.isolation.confinement.seccomp = Seccomp::Unconfined,
            |config| config.isolation.namespaces.pid_host = true,
            |config| config.isolation.namespaces.user_host = Some(true),
            |config| config.isolation.namespaces.network = NetworkMode::Host,
            |config| config.isolation.devices.rules.push("a *:* rwm".into()),
        ];
        for change in changes {
            let mut config = ordinary.clone();
            change(&mut config);
            assert!(leads_to_the_host(&config), "{config:?}");
        }
    }
}
