//! How a task is confined, and which namespaces it shares.

use container_spec::isolation::{
    Confinement, Isolation, Modes, Names, NamespaceModes, Seccomp, SecurityOption,
};
use container_spec::port::Protocol;

use super::keys::Keys;
use super::{Stack, networks};
use crate::session;

pub(super) fn isolation(keys: &Keys<'_>, stack: &Stack<'_>) -> Isolation {
    if !["", "runc", "nvidia"].contains(&keys.text("runtime").as_str()) {
        keys.error("runtime", "nodes have only their own runtime; remove it, and use gpus for GPUs");
    }
    if !["", "default"].contains(&keys.text("isolation").as_str()) {
        keys.error("isolation", "it is for Windows containers; remove it");
    }
    Isolation {
        groups: keys.texts("group_add"),
        names: Names {
            domainname: keys.text("domainname"),
            hosts: each(keys, "extra_hosts", Names::parse_host),
            dns: each(keys, "dns", |text| Names::parse_server(text).map_err(|invalid| invalid.rule)),
            dns_search: keys.texts("dns_search"),
            dns_options: keys.texts("dns_opt"),
            links: Vec::new(),
        },
        annotations: keys.pairs("annotations"),
        stop_signal: keys.text("stop_signal"),
        init: keys.flag("init"),
        expose: exposed(keys),
        confinement: confinement(keys, stack),
        namespaces: NamespaceModes { network: networks::mode(keys, stack), ..namespaces(keys, stack) },
        sysctls: keys.pairs("sysctls"),
        ..Isolation::default()
    }
}

/// Converts the items of a list; what `read` refuses becomes an error.
fn each<T, E: Into<String>>(keys: &Keys<'_>, key: &str, read: impl Fn(&str) -> Result<T, E>) -> Vec<T> {
    keys.texts(key).iter().filter_map(|text| read(text).map_err(|why| keys.error(key, why)).ok()).collect()
}

/// One item for each port of a range. `expose` only documents ports, so what does not fit is left out.
fn exposed(keys: &Keys<'_>) -> Vec<(u16, Protocol)> {
    const MAX_PORTS: usize = 256;
    let ports = |text: &String| {
        let (range, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let protocol: Protocol = protocol.parse().ok()?;
        Some(crate::short::port::range(range)?.filter(|port| *port != 0).map(move |port| (port, protocol)))
    };
    keys.texts("expose").iter().filter_map(ports).flatten().take(MAX_PORTS).collect()
}

fn confinement(keys: &Keys<'_>, stack: &Stack<'_>) -> Confinement {
    let mut confinement = Confinement {
        cap_add: keys.texts("cap_add"),
        cap_drop: keys.texts("cap_drop"),
        privileged: keys.flag("privileged"),
        ..Confinement::default()
    };
    for option in keys.texts("security_opt") {
        let applied = option.parse().and_then(|option| {
            match option {
                SecurityOption::NoNewPrivileges(is_set) => confinement.no_new_privileges = Some(is_set),
                SecurityOption::SeccompUnconfined => confinement.seccomp = Seccomp::Unconfined,
                SecurityOption::SeccompProfile(file) => {
                    confinement.seccomp = Seccomp::Profile(profile(&file, stack)?);
                }
                SecurityOption::SystemPathsUnconfined => confinement.system_paths_unconfined = true,
                SecurityOption::NoChange => {}
            }
            Ok(())
        });
        if let Err(why) = applied {
            keys.error("security_opt", format!("{option}: {why}"));
        }
    }
    confinement
}

fn profile(file: &str, stack: &Stack<'_>) -> Result<String, String> {
    let bytes = session::bytes(&stack.project.directory.join(file))
        .map_err(|error| format!("cannot read it: {error}"))?;
    let profile = serde_json::from_slice::<serde_json::Value>(&bytes);
    profile.map(|json| json.to_string()).map_err(|error| format!("it is not valid JSON: {error}"))
}

fn namespaces(keys: &Keys<'_>, stack: &Stack<'_>) -> NamespaceModes {
    let own = |key| {
        stack.joined(keys, key).map_or_else(|| keys.text(key), |service| format!("container:{service}"))
    };
    if keys.text("userns_mode").contains(':') {
        keys.error("userns_mode", "expected host, or nothing");
    }
    keys.refuse(
        "uts",
        "each task has its own host name; use hostname: \"{{.Node.Hostname}}\" for that of its node",
    );
    let modes = Modes {
        pid: &own("pid"),
        ipc: &own("ipc"),
        cgroup: &keys.text("cgroup"),
        user: &Some(keys.text("userns_mode")).filter(|mode| !mode.contains(':')).unwrap_or_default(),
        ..Modes::default()
    };
    modes.parse().map_err(|invalid| super::service::report(keys, invalid)).unwrap_or_default()
}
