//! Host name, domain name and sysctls: who writes them, and which would change the host. Pure.

use oci_spec::runtime::{Linux, Spec};

use super::step::{HostStep, IdMap, InitStep};
use super::{Namespaces, Network, PlanError};

/// The `net.` sysctls, which belong to whoever made the network namespace: the parent writes them when the
/// namespace was given, the child when it is its own.
pub(super) fn of_given_network(linux: &Linux, namespaces: &Namespaces) -> Result<Vec<HostStep>, PlanError> {
    let mut steps = Vec::new();
    for (name, value) in sorted_sysctls(linux)? {
        if name.starts_with("net.") && namespaces.network == Network::Given {
            steps.push(HostStep::SetNetworkSysctl { name, value });
        }
    }
    Ok(steps)
}

/// Host name, domain name and the child's own sysctls.
pub(super) fn names_and_own(
    oci: &Spec,
    linux: &Linux,
    namespaces: &Namespaces,
) -> Result<Vec<InitStep>, PlanError> {
    let mut steps = Vec::new();
    for (field, name) in [("hostname", oci.hostname()), ("domainname", oci.domainname())] {
        let Some(name) = name.as_ref().filter(|name| !name.is_empty()) else { continue };
        if !namespaces.uts {
            return Err(PlanError::new(field, "needs a uts namespace"));
        }
        if name.len() > 64 || name.contains('\0') {
            return Err(PlanError::new(field, format!("{name:?} is longer than 64 bytes or not text")));
        }
        steps.push(match field {
            "hostname" => InitStep::SetHostname(name.clone()),
            _ => InitStep::SetDomainname(name.clone()),
        });
    }
    for (name, value) in sorted_sysctls(linux)? {
        let own = match namespace_of(&name) {
            Some("net") if namespaces.network == Network::Given => continue,
            Some("net") => namespaces.network == Network::New,
            Some("ipc") => namespaces.ipc,
            Some(_) => namespaces.uts,
            None => false,
        };
        if !own {
            return Err(PlanError::new("linux.sysctl", format!("{name} would change the host")));
        }
        let value = match (&namespaces.user, name.as_str()) {
            (Some(maps), "net.ipv4.ping_group_range") => within(&value, &maps.gids),
            _ => value,
        };
        steps.push(InitStep::SetSysctl { name, value });
    }
    Ok(steps)
}

/// A range of groups, "FIRST LAST", whose end is an id of the container: the kernel takes no other from a child
/// with a user namespace, and "everybody" is what the largest number means.
fn within(range: &str, maps: &[IdMap]) -> String {
    let last = maps.iter().map(|map| map.container + (map.size - 1)).max().unwrap_or(0);
    match range.split_once(char::is_whitespace) {
        Some((first, end)) if end.trim().parse::<u32>().is_ok_and(|end| end > last) => {
            format!("{first} {last}")
        }
        _ => range.to_owned(),
    }
}

/// Sorted, because the specification keeps them in a hash map and plans must not differ from run to run.
fn sorted_sysctls(linux: &Linux) -> Result<Vec<(String, String)>, PlanError> {
    let mut sysctls: Vec<(String, String)> = linux.sysctl().clone().unwrap_or_default().into_iter().collect();
    sysctls.sort();
    for (name, value) in &sysctls {
        let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
        if !name.chars().all(good) || name.contains("..") || name.len() > 128 || value.len() > 4096 {
            return Err(PlanError::new("linux.sysctl", format!("{name:?} is not a sysctl")));
        }
    }
    Ok(sysctls)
}

/// The namespace a sysctl belongs to; `None` is the whole host.
pub(super) fn namespace_of(name: &str) -> Option<&'static str> {
    const IPC: [&str; 8] =
        ["msgmax", "msgmnb", "msgmni", "sem", "shmall", "shmmax", "shmmni", "shm_rmid_forced"];
    match name.split_once('.')? {
        ("net", _) => Some("net"),
        ("kernel", "domainname") => Some("uts"),
        ("kernel", key) if IPC.contains(&key) => Some("ipc"),
        ("fs", key) if key.starts_with("mqueue.") => Some("ipc"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_groups_ends_with_the_container() {
        let maps = [IdMap { container: 0, host: 1_048_576, size: 65_536 }];
        assert_eq!(within("0 2147483647", &maps), "0 65535");
        assert_eq!(within("1 10", &maps), "1 10");
    }

    #[test]
    fn only_namespaced_sysctls_have_a_namespace() {
        assert_eq!(namespace_of("net.ipv4.ip_forward"), Some("net"));
        assert_eq!(namespace_of("kernel.shmmax"), Some("ipc"));
        assert_eq!(namespace_of("fs.mqueue.msg_max"), Some("ipc"));
        for host in ["kernel.core_pattern", "vm.overcommit_memory", "fs.file-max", "kernel", ""] {
            assert_eq!(namespace_of(host), None, "{host}");
        }
    }
}
