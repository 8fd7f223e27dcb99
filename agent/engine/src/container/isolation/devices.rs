//! The host's devices that a container gets: nodes in its `/dev`, and rules for the device cgroup.

use std::fs::Metadata;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use container_spec::isolation::{DeviceKind, DeviceRule};
use oci_spec::runtime::{LinuxDevice, LinuxDeviceBuilder, LinuxDeviceCgroup, LinuxDeviceType, Spec};

use super::{Device, Devices};
use crate::EngineError;

/// Most nodes a container gets.
const MAX_NODES: usize = 2000;
/// How deep directories of devices are looked into.
const DEPTH: u32 = 8;

/// Refuses devices that this host does not have.
pub(super) fn check(devices: &Devices) -> Result<(), EngineError> {
    devices.devices.iter().try_for_each(|device| nodes_of(device).map(drop))
}

/// Adds nodes and rules. With `own_users` the nodes belong to the container's root.
pub(super) fn apply(
    devices: &Devices,
    oci: &mut Spec,
    own_users: bool,
    privileged: bool,
) -> Result<(), EngineError> {
    let mut nodes = Vec::new();
    let mut rules = Vec::new();
    if privileged {
        for (path, found) in all_of_the_host()? {
            nodes.push(node(&path, &found, own_users)?);
        }
    }
    for device in &devices.devices {
        for (path, found) in nodes_of(device)? {
            let made = node(&path, &found, own_users)?;
            rules.push(rule_of(&made, device.access()));
            nodes.retain(|known: &LinuxDevice| known.path() != made.path());
            nodes.push(made);
        }
    }
    for rule in &devices.rules {
        rules.push(parse_rule(rule)?);
    }
    if nodes.len() > MAX_NODES {
        return Err(too_many());
    }
    let Some(linux) = oci.linux_mut() else { return Ok(()) };
    if !nodes.is_empty() {
        linux.set_devices(Some(nodes));
    }
    if let Some(resources) = linux.resources_mut().as_mut().filter(|_| !privileged) {
        let mut all = resources.devices().clone().unwrap_or_default();
        all.extend(rules);
        resources.set_devices(Some(all));
    }
    Ok(())
}

/// Paths in the container, and what is at their origins.
fn nodes_of(device: &Device) -> Result<Vec<(PathBuf, Metadata)>, EngineError> {
    let refuse = |rule: String| EngineError::invalid("device", rule);
    let (host, inside) = device.paths()?;
    let found = std::fs::metadata(host).map_err(|error| refuse(format!("{}: {error}", device.host)))?;
    if is_device(&found) {
        return Ok(vec![(inside.to_owned(), found)]);
    }
    if !found.is_dir() {
        return Err(refuse(format!("{} is neither a device nor a directory of devices", device.host)));
    }
    let mut nodes = Vec::new();
    walk(host, inside, DEPTH, &mut nodes)?;
    match nodes.is_empty() {
        true => Err(refuse(format!("there is no device in {}", device.host))),
        false => Ok(nodes),
    }
}

fn too_many() -> EngineError {
    EngineError::invalid("device", format!("more than {MAX_NODES} devices"))
}

pub(super) fn is_device(found: &Metadata) -> bool {
    found.file_type().is_char_device() || found.file_type().is_block_device()
}

/// Every node below `host`, links left out.
fn walk(
    host: &Path,
    inside: &Path,
    depth: u32,
    nodes: &mut Vec<(PathBuf, Metadata)>,
) -> Result<(), EngineError> {
    let failed = |error| EngineError::file("list", host, error);
    for entry in std::fs::read_dir(host).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        // Devices come and go while this looks.
        let Ok(found) = std::fs::symlink_metadata(entry.path()) else { continue };
        let place = inside.join(entry.file_name());
        if is_device(&found) {
            nodes.push((place, found));
        } else if found.is_dir() && depth > 0 {
            walk(&entry.path(), &place, depth - 1, nodes)?;
        }
        if nodes.len() > MAX_NODES {
            return Err(too_many());
        }
    }
    Ok(())
}

/// What a privileged container finds in its `/dev`; what each container has anyway is left out.
fn all_of_the_host() -> Result<Vec<(PathBuf, Metadata)>, EngineError> {
    const OWN: [&str; 13] = [
        "pts", "shm", "fd", "mqueue", ".udev", "console", "ptmx", "null", "zero", "full", "random",
        "urandom", "tty",
    ];
    let dev = Path::new("/dev");
    let mut nodes = Vec::new();
    walk(dev, dev, DEPTH, &mut nodes)?;
    let is_own = |path: &Path| {
        let first = path.strip_prefix(dev).ok().and_then(|rest| rest.components().next());
        first.is_some_and(|first| OWN.iter().any(|own| first.as_os_str() == *own))
    };
    nodes.retain(|(path, _)| !is_own(path));
    Ok(nodes)
}

fn node(path: &Path, found: &Metadata, own_users: bool) -> Result<LinuxDevice, EngineError> {
    let kind = if found.file_type().is_block_device() { LinuxDeviceType::B } else { LinuxDeviceType::C };
    let number = found.rdev();
    // The owner on the host is nobody inside; whoever may give a container the device gives it to its root.
    let (uid, gid) = if own_users { (0, 0) } else { (found.uid(), found.gid()) };
    LinuxDeviceBuilder::default()
        .path(path)
        .typ(kind)
        .major(i64::from(rustix::fs::major(number)))
        .minor(i64::from(rustix::fs::minor(number)))
        .file_mode(found.permissions().mode() & 0o777)
        .uid(uid)
        .gid(gid)
        .build()
        .map_err(|error| EngineError::invalid("device", error.to_string()))
}

pub(super) fn rule_of(node: &LinuxDevice, access: &str) -> LinuxDeviceCgroup {
    let mut rule = LinuxDeviceCgroup::default();
    rule.set_allow(true)
        .set_typ(Some(node.typ()))
        .set_major(Some(node.major()))
        .set_minor(Some(node.minor()))
        .set_access(Some(access.to_owned()));
    rule
}

fn parse_rule(text: &str) -> Result<LinuxDeviceCgroup, EngineError> {
    let DeviceRule { kind, major, minor, access } = DeviceRule::parse(text)?;
    let kind = match kind {
        DeviceKind::All => LinuxDeviceType::A,
        DeviceKind::Block => LinuxDeviceType::B,
        DeviceKind::Character => LinuxDeviceType::C,
    };
    let mut rule = LinuxDeviceCgroup::default();
    rule.set_allow(true)
        .set_typ(Some(kind))
        .set_major(major.map(i64::from))
        .set_minor(minor.map(i64::from))
        .set_access(Some(access));
    Ok(rule)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(host: &str, container: &str, access: &str) -> Devices {
        let device = Device { host: host.into(), container: container.into(), access: access.into() };
        Devices { devices: vec![device], ..Devices::default() }
    }

    #[test]
    fn a_device_is_a_node_and_a_rule() {
        let mut oci = agent_runtime::defaults::spec(None);
        apply(&device("/dev/zero", "/dev/nothing", "r"), &mut oci, true, false).expect("applied");
        let linux = oci.linux().clone().expect("linux");
        let nodes = linux.devices().clone().expect("nodes");
        assert_eq!(
            (nodes[0].path().as_path(), nodes[0].major(), nodes[0].minor()),
            (Path::new("/dev/nothing"), 1, 5)
        );
        let rules =
            linux.resources().as_ref().and_then(|resources| resources.devices().clone()).expect("rules");
        let last = rules.last().expect("a rule");
        assert_eq!((last.major(), last.minor(), last.access().as_deref()), (Some(1), Some(5), Some("r")));
    }

    #[test]
    fn what_is_no_device_is_refused() {
        for bad in ["/etc/passwd", "/no/such"] {
            assert!(check(&device(bad, "/dev/x", "")).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_directory_is_all_its_devices() {
        let nodes = nodes_of(&Device::parse("/dev:/dev/host"));
        let nodes = nodes.expect("the host has devices");
        assert!(nodes.iter().any(|(path, _)| path == Path::new("/dev/host/null")), "{nodes:?}");
    }

    #[test]
    fn a_privileged_container_has_the_hosts_devices_but_those_it_has_anyway() {
        let all = all_of_the_host().expect("the host has devices");
        assert!(!all.is_empty() && !all.iter().any(|(path, _)| path == Path::new("/dev/null")));
    }
}
