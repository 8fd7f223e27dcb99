//! What no service of a preview may have, whoever asks for it. `ctl` rewrites a Compose file so that it passes.

use container_spec::mount::{Kind, Mount, Storage};
use container_spec::preview::{SECRET_SUFFIX, is_own_name};

use crate::access::{self, Object};
use crate::spec::{FileKind, ServiceSpec};
use crate::state::State;
use crate::volume::group::all_sources;

/// The parts of a host's system that a preview may read. Others have sockets, through which it could write.
const READABLE_SYSTEM_PATHS: [&str; 7] = [
    "/etc/group",
    "/etc/localtime",
    "/etc/machine-id",
    "/etc/os-release",
    "/etc/passwd",
    "/etc/timezone",
    "/usr/share/zoneinfo",
];

/// All that a service shares with other stacks, in words. `state` has the preview's networks and secrets.
#[must_use]
pub fn violations(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let stack = spec.stack();
    let foreign = |kind, name: &str| {
        let object = Object::named(state, kind, name);
        (object.stack != stack).then(|| format!("the {object}, which is not its own"))
    };
    let mut found: Vec<String> = spec.ports.iter().map(|port| format!("the published port {port}")).collect();
    found.extend(spec.schedule.as_ref().map(|_| "a schedule".to_owned()));
    found.extend(spec.options.mounts.iter().filter_map(|mount| of_mount(stack, mount)));
    let is_known =
        |name: &str| state.volume(name).is_some() || state.locations().any(|record| record.name == name);
    let volumes =
        all_sources(spec).filter(|source| is_own_name(stack, &source.name) && is_known(&source.name));
    found.extend(volumes.filter_map(|source| foreign(access::Kind::Volume, &source.name)));
    let networks = spec
        .networks
        .iter()
        .filter(|on| on.network != crate::spec::network::INGRESS || !on.aliases.is_empty());
    found.extend(networks.filter_map(|on| foreign(access::Kind::Network, &on.network)));
    let services = spec
        .options
        .joined_services()
        .filter(|name| state.service_by_name(name).is_some() || !is_own_name(stack, name));
    found.extend(services.filter_map(|name| foreign(access::Kind::Service, name)));
    let secrets = spec
        .container
        .files
        .iter()
        .filter(|file| file.kind == FileKind::Secret && !file.source.ends_with(SECRET_SUFFIX));
    found.extend(secrets.filter_map(|file| foreign(access::Kind::Secret, &file.source)));
    let is_taken = |host: &str| {
        host.contains('*')
            || state.routes().any(|(other, route)| route.host == host && other.spec.stack() != stack)
    };
    let hosts = spec.routes.iter().map(|route| &route.host).filter(|host| is_taken(host));
    found.extend(hosts.map(|host| format!("the host {host}, which is not its own")));
    found
}

pub(crate) fn is_readable_system_path(path: &str) -> bool {
    !path.contains("..")
        && READABLE_SYSTEM_PATHS.iter().any(|known| std::path::Path::new(path).starts_with(known))
}

fn of_mount(stack: &str, mount: &Mount) -> Option<String> {
    let source = &mount.source;
    match mount.kind {
        Kind::Bind => {
            let is_harmless = mount.storage() != Storage::None || is_readable_system_path(source);
            (!mount.read_only || !is_harmless || source.contains(".."))
                .then(|| format!("the host's path {source}"))
        }
        Kind::Volume if !source.is_empty() && (!is_own_name(stack, source) || mount.volume.external) => {
            Some(format!("the volume {source}, which is not its own"))
        }
        Kind::Volume => {
            let is_tmpfs = mount.storage() == Storage::None
                && !mount.volume.options.get("o").is_some_and(|flags| flags.contains("bind"));
            let has_options = mount.volume.options.keys().any(|key| key != "size");
            (mount.plugin().is_some() || has_options && !is_tmpfs)
                .then(|| format!("a driver, device, copies or backups for volume {source}"))
        }
        Kind::Tmpfs | Kind::Image => None,
    }
}
