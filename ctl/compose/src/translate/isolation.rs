//! How a task is confined, and which namespaces it shares.

use container_spec::isolation::SecurityOption;
use proto::v1::{Confinement, Isolation, NamespaceModes};

use super::Stack;
use super::keys::{Keys, SECONDS, unless_empty};
use crate::session;

pub(super) fn isolation(keys: &Keys<'_>, stack: &Stack<'_>) -> Isolation {
    if !["", "runc"].contains(&keys.text("runtime").as_str()) {
        keys.error("runtime", "nodes have only their own runtime; remove it, and use gpus for GPUs");
    }
    if !["", "default"].contains(&keys.text("isolation").as_str()) {
        keys.error("isolation", "it is for Windows containers; remove it");
    }
    Isolation {
        groups: keys.texts("group_add"),
        domainname: keys.text("domainname"),
        extra_hosts: keys.texts("extra_hosts").iter().map(|host| host.replacen('=', ":", 1)).collect(),
        dns: keys.texts("dns"),
        dns_search: keys.texts("dns_search"),
        dns_options: keys.texts("dns_opt"),
        annotations: keys.pairs("annotations"),
        stop_signal: keys.text("stop_signal"),
        init: keys.flag("init"),
        expose: exposed(keys),
        // In the container's specification, 0 would mean the default.
        stop_seconds: keys.time("stop_grace_period", SECONDS).filter(|seconds| *seconds == 0),
        confinement: unless_empty(confinement(keys, stack)),
        namespaces: unless_empty(namespaces(keys)),
        sysctls: keys.pairs("sysctls"),
        ..Isolation::default()
    }
}

/// One item for each port of a range.
fn exposed(keys: &Keys<'_>) -> Vec<String> {
    const MOST: usize = 1024;
    let mut ports = Vec::new();
    for text in keys.texts("expose") {
        let (range, protocol) = text.split_at(text.find('/').unwrap_or(text.len()));
        match crate::short::port::range(range) {
            Some(range) if ports.len() + range.len() <= MOST => ports.extend(range.map(|port| format!("{port}{protocol}"))),
            _ => keys.warning(
                "expose",
                format!("{text:?} is ignored: expected a port or a range, at most {MOST} in all; services reach each other's ports without it"),
            ),
        }
    }
    ports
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
                SecurityOption::SeccompUnconfined => confinement.seccomp_unconfined = true,
                SecurityOption::SeccompProfile(file) => confinement.seccomp_profile = profile(&file, stack)?,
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

fn namespaces(keys: &Keys<'_>) -> NamespaceModes {
    let own = |key| {
        let mode = keys.text(key);
        if !mode.starts_with("service:") && !mode.starts_with("container:") {
            return mode;
        }
        keys.error(key, "tasks cannot join another container, which may be on another node; run both programs in one container");
        String::new()
    };
    keys.refuse(
        "uts",
        "each task has its own host name; use hostname: \"{{.Node.Hostname}}\" for that of its node",
    );
    NamespaceModes {
        pid: own("pid"),
        ipc: own("ipc"),
        cgroup: keys.text("cgroup"),
        user: own("userns_mode"),
        ..NamespaceModes::default()
    }
}
