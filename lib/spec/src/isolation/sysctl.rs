//! Kernel settings of the namespaces that a container has for itself.

use std::collections::BTreeMap;

use super::bounded;
use super::namespaces::{IpcMode, NamespaceModes, NetworkMode};
use crate::Invalid;

/// The namespace a setting belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Owner {
    Network,
    Ipc,
    Uts,
}

fn owner(name: &str) -> Option<Owner> {
    const IPC: [&str; 8] =
        ["msgmax", "msgmnb", "msgmni", "sem", "shmall", "shmmax", "shmmni", "shm_rmid_forced"];
    match name.split_once('.')? {
        ("net", _) => Some(Owner::Network),
        ("kernel", "domainname") => Some(Owner::Uts),
        ("kernel", key) if IPC.contains(&key) => Some(Owner::Ipc),
        ("fs", key) if key.starts_with("mqueue.") => Some(Owner::Ipc),
        _ => None,
    }
}

pub(super) fn validate(sysctls: &BTreeMap<String, String>, modes: &NamespaceModes) -> Result<(), Invalid> {
    bounded("sysctl", sysctls.len())?;
    let refuse = |rule: String| Err(Invalid::new("sysctl", rule));
    for (name, value) in sysctls {
        let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        if !name.chars().all(good)
            || name.contains("..")
            || value.contains(['\0', '\n'])
            || value.len() > 4096
        {
            return refuse(format!(
                "{name:?} must be a dotted name such as net.core.somaxconn, with a value of one line"
            ));
        }
        let own = match owner(name) {
            None => {
                return refuse(format!(
                    "{name} is not namespaced and would change the whole host; set it on the host instead"
                ));
            }
            Some(Owner::Network) => matches!(modes.network, NetworkMode::Bridge | NetworkMode::None),
            Some(Owner::Ipc) => matches!(modes.ipc, IpcMode::Private | IpcMode::None | IpcMode::Shareable),
            Some(Owner::Uts) => !modes.uts_host,
        };
        if !own {
            return refuse(format!(
                "{name} belongs to a namespace that this container shares; set it where that namespace comes from"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_one(name: &str, modes: &NamespaceModes) -> bool {
        validate(&BTreeMap::from([(name.to_owned(), "1".to_owned())]), modes).is_ok()
    }

    #[test]
    fn only_settings_of_own_namespaces_are_taken() {
        let own = NamespaceModes::default();
        for good in ["net.ipv4.ip_forward", "kernel.shmmax", "fs.mqueue.msg_max", "kernel.domainname"] {
            assert!(check_one(good, &own), "{good}");
        }
        for bad in ["kernel.core_pattern", "vm.swappiness", "fs.file-max", "net..x", "net/ipv4", "", "kernel"]
        {
            assert!(!check_one(bad, &own), "{bad}");
        }
        let shared = NamespaceModes {
            network: NetworkMode::Host,
            ipc: IpcMode::Host,
            uts_host: true,
            ..NamespaceModes::default()
        };
        for name in ["net.ipv4.ip_forward", "kernel.shmmax", "kernel.domainname"] {
            assert!(!check_one(name, &shared), "{name}");
        }
    }
}
