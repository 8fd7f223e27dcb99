//! Leaves the namespaces that a container shares out of its OCI specification.

use std::path::Path;

use oci_spec::runtime::{LinuxNamespaceType, MountBuilder, Spec};

use super::{IpcMode, NamespaceModes, NetworkMode};
use crate::EngineError;

pub(super) fn apply(modes: &NamespaceModes, oci: &mut Spec) -> Result<(), EngineError> {
    use LinuxNamespaceType as Kind;
    let own_network = matches!(modes.network, NetworkMode::Bridge | NetworkMode::None);
    let shared = [
        (Kind::Network, !own_network),
        (Kind::Pid, modes.pid_host),
        (Kind::Ipc, modes.ipc == IpcMode::Host),
        (Kind::Uts, modes.uts_host),
        (Kind::Cgroup, modes.cgroup_host),
    ];
    if let Some(namespaces) = oci.linux_mut().as_mut().and_then(|linux| linux.namespaces_mut().as_mut()) {
        namespaces.retain(|namespace| !shared.contains(&(namespace.typ(), true)));
    }
    if modes.uts_host {
        oci.set_hostname(None);
    }
    let shm = Path::new("/dev/shm");
    if let Some(mounts) = oci.mounts_mut()
        && matches!(modes.ipc, IpcMode::None | IpcMode::Host)
    {
        mounts.retain(|mount| mount.destination() != shm);
        if modes.ipc == IpcMode::Host {
            let options = ["rbind", "rprivate", "nosuid", "noexec", "nodev"].map(str::to_owned);
            let mount =
                MountBuilder::default().destination(shm).typ("bind").source(shm).options(options.to_vec());
            mounts.push(mount.build().map_err(|error| EngineError::invalid("ipc", error.to_string()))?);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shared_is_not_made() {
        use LinuxNamespaceType as Kind;
        let mut oci = agent_runtime::defaults::spec(None);
        let modes = NamespaceModes {
            network: NetworkMode::Host,
            pid_host: true,
            pid_of: None,
            ipc: IpcMode::Host,
            uts_host: true,
            cgroup_host: true,
            user_host: Some(true),
            users_of: None,
        };
        apply(&modes, &mut oci).expect("applied");
        let namespaces =
            oci.linux().as_ref().and_then(|linux| linux.namespaces().clone()).unwrap_or_default();
        assert_eq!(namespaces.iter().map(|namespace| namespace.typ()).collect::<Vec<_>>(), [Kind::Mount]);
    }
}
