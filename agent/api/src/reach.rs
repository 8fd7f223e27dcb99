//! How far a caller gets: whom the controllers let into containers, but not onto hosts, enters no container from which there is
//! a way to its host.

use agent_engine::Engine;
use agent_engine::container::mount::Kind;
use agent_node::error;
use container_spec::mount::backing;
use container_spec::reach::leads_to_the_host;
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
        let volumes = found.config.mounts.iter().filter(|mount| mount.kind == Kind::Volume);
        let mut volumes = volumes.filter_map(|mount| engine.volume_store().stored(&mount.source));
        let has_host_folder = volumes.any(|volume| backing::is_of_host(|key| volume.config.options.get(key)));
        if !privileged
            && !has_host_folder
            && !leads_to_the_host(&found.config.isolation, &found.config.mounts)
        {
            return Ok(());
        }
        Err(Status::permission_denied(format!(
            "container {} has access to files, devices, namespaces or privileges of its host, so only \
             administrators may enter it; they can allow others: ctl user allow NAME --add exec",
            found.name
        )))
    }
}
