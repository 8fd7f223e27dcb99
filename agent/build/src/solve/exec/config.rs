//! The settings and privileges of a command's container, without IO.

#[cfg(test)]
mod tests;

use agent_engine::container::ContainerConfig;
use agent_engine::container::isolation::{NetworkMode, Ulimit};
use agent_engine::network::spec::EndpointSpec;
use buildkit::pb::{CdiDevice, ExecOp, NetMode, ProxyEnv, SecurityMode};

use crate::options::Options;

/// The first entitlement that a command needs and `--allow` has not granted.
pub(super) fn missing_entitlement(
    exec: &ExecOp,
    options: &Options,
    devices: &[String],
    granted: &[String],
) -> Option<String> {
    let is_granted = |name: &str| granted.iter().any(|granted| granted == name);
    let mut needed = Vec::new();
    if !is_granted("device") {
        needed.extend(devices.iter().map(|name| format!("device={name}")));
    }
    if exec.security() == SecurityMode::Insecure {
        needed.push("security.insecure".to_owned());
    }
    // `--network host` on the command line implies the entitlement.
    if exec.network() == NetMode::Host && options.get("force-network-mode") != Some("host") {
        needed.push("network.host".to_owned());
    }
    needed.into_iter().find(|name| !is_granted(name))
}

/// Resolves requested CDI devices to full names. `vendor/class` is its first device, `vendor/class=*` all of them.
pub(super) fn devices(requested: &[CdiDevice], known: &[String]) -> Vec<String> {
    let mut all = Vec::new();
    for wanted in requested {
        let kind = wanted.name.trim_end_matches("=*");
        let matching =
            known.iter().filter(|name| **name == wanted.name || name.split('=').next() == Some(kind));
        let found: Vec<_> =
            matching.take(if kind == wanted.name { 1 } else { usize::MAX }).cloned().collect();
        // A required device that is unknown is passed on, for the engine to refuse.
        all.extend(if found.is_empty() && !wanted.optional { vec![wanted.name.clone()] } else { found });
    }
    all
}

/// The container of a command, without its mounts.
pub(super) fn container(exec: &ExecOp, options: &Options, devices: Vec<String>) -> ContainerConfig {
    let meta = exec.meta.clone().unwrap_or_default();
    let mut config = ContainerConfig {
        command: meta.args,
        env: [proxies(&meta.proxy_env.unwrap_or_default()), meta.env].concat(),
        user: meta.user,
        working_dir: meta.cwd,
        hostname: if meta.hostname.is_empty() { "buildkitsandbox".to_owned() } else { meta.hostname },
        read_only_root: exec.mounts.iter().any(|mount| mount.dest == "/" && mount.readonly),
        ..ContainerConfig::default()
    };
    let isolation = &mut config.isolation;
    match (exec.network(), options.get("force-network-mode")) {
        (NetMode::None, _) => isolation.namespaces.network = NetworkMode::None,
        (NetMode::Host, _) => isolation.namespaces.network = NetworkMode::Host,
        (NetMode::Unset, None | Some("default" | "bridge" | "sandbox" | "none" | "host")) => {}
        (NetMode::Unset, Some(name)) => {
            config.networks.push(EndpointSpec { network: name.to_owned(), ..EndpointSpec::default() });
        }
    }
    isolation.names.hosts = meta.extra_hosts.into_iter().map(|entry| (entry.host, entry.ip)).collect();
    // Dockerfiles use sudo.
    isolation.confinement.no_new_privileges = Some(false);
    isolation.confinement.privileged = exec.security() == SecurityMode::Insecure;
    isolation.devices.names = devices;
    isolation.resources.ulimits =
        meta.ulimit.into_iter().map(|it| Ulimit { name: it.name, soft: it.soft, hard: it.hard }).collect();
    isolation.resources.cgroup_parent = Some(meta.cgroup_parent).filter(|parent| !parent.is_empty());
    config
}

/// The proxy variables that are set, in lower and in upper case: programs disagree on which to read.
fn proxies(given: &ProxyEnv) -> Vec<String> {
    let all = [
        ("http", &given.http_proxy),
        ("https", &given.https_proxy),
        ("ftp", &given.ftp_proxy),
        ("no", &given.no_proxy),
        ("all", &given.all_proxy),
    ];
    all.into_iter()
        .filter(|(_, value)| !value.is_empty())
        .flat_map(|(name, value)| {
            [format!("{name}_proxy={value}"), format!("{}_PROXY={value}", name.to_uppercase())]
        })
        .collect()
}
