//! Which containers only those may enter who are trusted with the host.

use crate::isolation::{IpcMode, Isolation, NetworkMode, Seccomp, capability_name};
use crate::mount::{Kind, Mount, backing};

/// Whether a container has files, devices, namespaces or privileges of its host.
pub fn leads_to_the_host(isolation: &Isolation, mounts: &[Mount]) -> bool {
    let confinement = &isolation.confinement;
    let modes = &isolation.namespaces;
    let has_mounts = mounts
        .iter()
        .any(|mount| mount.kind == Kind::Bind || backing::is_of_host(|key| mount.volume.options.get(key)));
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
    use super::*;
    use crate::task::TaskOptions;

    #[test]
    fn an_ordinary_container_leads_nowhere_and_any_other_to_its_host() {
        let volume = Mount { kind: Kind::Volume, ..Mount::default() };
        let ordinary = TaskOptions { mounts: vec![volume], ..TaskOptions::default() };
        assert!(!leads_to_the_host(&ordinary.isolation, &ordinary.mounts));
        let mut task_of_stack = ordinary.clone();
        task_of_stack.isolation.grant_compose_defaults();
        assert!(!leads_to_the_host(&task_of_stack.isolation, &task_of_stack.mounts));
        let changes: [fn(&mut TaskOptions); 8] = [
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
            assert!(leads_to_the_host(&config.isolation, &config.mounts), "{config:?}");
        }
    }
}
