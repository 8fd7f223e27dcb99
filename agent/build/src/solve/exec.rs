//! Commands: a container with the step's mounts, and layers of what it changed.

mod mounts;

use agent_engine::container::ContainerConfig;
use agent_engine::container::isolation::{NetworkMode, Ulimit};
use agent_engine::files::Tree;
use agent_engine::image::DraftLayer;
use agent_engine::network::spec::EndpointSpec;
use buildkit::pb::{ExecOp, NetMode, ProxyEnv, SecurityMode};

use self::mounts::Mounts;
use super::container::{Container, read_frame};
use super::{Build, Layer, Snapshot};
use crate::error::{Error, Result};
use crate::graph::Node;
use crate::progress::Vertex;

/// A Dockerfile gets more than the usual confinement allows only if whoever builds it says so.
pub(super) fn check_entitlements(build: &Build, exec: &ExecOp) -> Result<()> {
    let is_granted = |name: &str| build.request.entitlements.iter().any(|granted| granted == name);
    let mut needed: Vec<String> = devices(build, exec)
        .iter()
        .filter(|_| !is_granted("device"))
        .map(|name| format!("device={name}"))
        .collect();
    needed.extend((exec.security() == SecurityMode::Insecure).then(|| "security.insecure".to_owned()));
    if exec.network() == NetMode::Host && build.options.get("force-network-mode") != Some("host") {
        needed.push("network.host".to_owned());
    }
    let refuse = |name| Err(Error::invalid(format!("{name} is not allowed: build with --allow {name}")));
    needed.iter().find(|name| !is_granted(name)).map_or(Ok(()), refuse)
}

/// CDI devices by their full names. `vendor/class` is its first device, `vendor/class=*` all of them.
fn devices(build: &Build, exec: &ExecOp) -> Vec<String> {
    let known = std::cell::LazyCell::new(|| {
        agent_engine::cdi::Registry::read(&build.engine().config().cdi_dirs).names()
    });
    let mut all = Vec::new();
    for wanted in &exec.cdi_devices {
        let kind = wanted.name.trim_end_matches("=*");
        let fitting =
            known.iter().filter(|name| **name == wanted.name || name.split('=').next() == Some(kind));
        let found: Vec<_> = fitting.take(if kind == wanted.name { 1 } else { usize::MAX }).cloned().collect();
        // The engine refuses a name that it does not know.
        all.extend(if found.is_empty() && !wanted.optional { vec![wanted.name.clone()] } else { found });
    }
    all
}

/// Answers the layer for the root file system, then one for each mount that is an output.
pub(super) async fn run(
    build: &Build,
    node: &Node,
    exec: &ExecOp,
    base: &[Layer],
    reads: &[Snapshot],
    vertex: &Vertex,
) -> Result<Vec<DraftLayer>> {
    let engine = build.engine();
    let mut config = configure(build, exec);
    let mounts = Mounts::prepare(build, exec, reads, &mut config).await?;
    let _slot = build.builder.0.slots.acquire().await;
    let command = config.command.join(" ");
    let container = Container::create(build, base, &node.platform, config, &mounts.trees).await?;
    let mut output = engine.attach(&container.id).await?;
    if let Err(error) = engine.start_with(&container.id, mounts.secrets.clone(), None).await {
        let hint = node.platform.check_runnable().err().map(|why| format!(": {why}"));
        return Err(Error::failed(format!("{error}{}", hint.unwrap_or_default())));
    }
    while let Some((stream, data)) = read_frame(&mut output).await {
        vertex.output(stream, data);
    }
    let exit = engine.wait(&container.id).await?;
    let valid =
        exec.meta.as_ref().map(|meta| meta.valid_exit_codes.as_slice()).filter(|codes| !codes.is_empty());
    if !valid.unwrap_or(&[0]).contains(&exit.code) {
        if exit.oom_killed {
            vertex.say("the step ran out of memory, and the kernel killed one of its processes");
        }
        return Err(Error::exited(command, exit.code));
    }
    let points: Vec<_> =
        exec.mounts.iter().map(|mount| mount.dest.clone()).filter(|dest| dest != "/").collect();
    let mut layers = vec![build.building.changes_of(&container.id, &points, build.epoch).await?];
    for directory in &mounts.outputs {
        layers.push(build.pack(vec![(String::new(), Tree::open(directory)?)]).await?);
    }
    Ok(layers)
}

fn configure(build: &Build, exec: &ExecOp) -> ContainerConfig {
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
    match (exec.network(), build.options.get("force-network-mode")) {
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
    isolation.devices.names = devices(build, exec);
    isolation.resources.ulimits =
        meta.ulimit.into_iter().map(|it| Ulimit { name: it.name, soft: it.soft, hard: it.hard }).collect();
    isolation.resources.cgroup_parent = Some(meta.cgroup_parent).filter(|parent| !parent.is_empty());
    config
}

fn proxies(given: &ProxyEnv) -> Vec<String> {
    let all = [
        ("http", &given.http_proxy),
        ("https", &given.https_proxy),
        ("ftp", &given.ftp_proxy),
        ("no", &given.no_proxy),
        ("all", &given.all_proxy),
    ];
    let both = |(name, value): (&str, &String)| {
        [format!("{name}_proxy={value}"), format!("{}_PROXY={value}", name.to_uppercase())]
    };
    all.into_iter().filter(|(_, value)| !value.is_empty()).flat_map(both).collect()
}
