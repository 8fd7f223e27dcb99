//! Volumes, bind mounts, images and tmpfs of a service, and the devices that it lists among them.

use std::path::{Path, PathBuf};

use container_spec::isolation::{Device, Isolation};
use container_spec::mount::{Kind, Mount, Spread, Storage};

use super::keys::Keys;
use super::{ProjectMount, SHARED_VOLUME_LABEL, Stack};
use crate::error::Position;
use crate::extension;
use crate::load::SHARES_VOLUMES;
use crate::node::RELATIVE;

const KINDS: [(&str, Kind); 4] =
    [("volume", Kind::Volume), ("bind", Kind::Bind), ("tmpfs", Kind::Tmpfs), ("image", Kind::Image)];

/// What is below /dev and holds no devices, or those of the container itself.
const NO_DEVICE_TREES: [&str; 9] =
    ["fd", "hugepages", "log", "mqueue", "pts", "shm", "stderr", "stdin", "stdout"];
/// Directories below /dev that hold links to devices, or directories of such links.
const LINK_DIRECTORIES: [&str; 5] = ["block", "char", "disk", "serial", "v4l"];
/// Directories below /dev that are mounted to see devices which are plugged in later.
const HOTPLUG_DIRECTORIES: [&str; 2] = ["bus", "input"];

/// An item of a service's `volumes`.
#[derive(Clone)]
pub(super) struct Volume {
    pub(super) mount: Mount,
    /// Of a bind: its source was written as a relative path.
    is_relative: bool,
    /// See [`ProjectMount::is_in_home`].
    is_in_home: bool,
    /// Of a bind that shows files of the project: their path on this machine.
    project_path: Option<PathBuf>,
    /// Of a bind: Compose would create a missing source.
    may_create: bool,
    position: Position,
}

/// The service's own `volumes`.
pub(super) fn volumes(name: &str, service: &Keys<'_>, stack: &Stack<'_>) -> Vec<Volume> {
    let mut volumes: Vec<Volume> =
        service.objects("volumes").iter().filter_map(|keys| item(keys, stack)).collect();
    for Volume { mount, .. } in volumes.iter_mut().filter(|_| service.has(SHARES_VOLUMES)) {
        if mount.kind == Kind::Volume && mount.source.is_empty() {
            mount.source = format!("{}_{name}{}", stack.project.name, escaped(&mount.target));
            mount.volume.labels.insert(SHARED_VOLUME_LABEL.to_owned(), name.to_owned());
        }
    }
    volumes
}

/// A path as part of a volume's name. Different paths stay different.
fn escaped(path: &str) -> String {
    let letter = |byte: u8| match byte {
        b'/' => ".".to_owned(),
        _ if byte == b'-' || byte.is_ascii_alphanumeric() => char::from(byte).to_string(),
        _ => format!("_{byte:02x}"),
    };
    path.bytes().map(letter).collect()
}

/// All mounts of a service. The devices among its `volumes` go to `isolation`.
pub(super) fn mounts(service: &Keys<'_>, volumes: Vec<Volume>, isolation: &mut Isolation) -> Vec<Mount> {
    let privileged = isolation.confinement.privileged;
    let mut mounts = Vec::new();
    for Volume { mount, .. } in volumes {
        if privileged && Path::new(&mount.source) == Path::new("/dev") && mount.target == "/dev" {
            service.warning(
                "volumes",
                "/dev has the devices that the node has when the task starts, not later ones",
            );
        } else if is_device(&mount, privileged) {
            let access = if mount.read_only { "r" } else { "rw" }.to_owned();
            // One that `devices` lists too keeps the access that it has there.
            isolation
                .devices
                .devices
                .insert(0, Device { host: mount.source, container: mount.target, access });
        } else {
            mounts.push(mount);
        }
    }
    for text in service.texts("tmpfs") {
        let (target, options) = text.split_once(':').unwrap_or((&text, ""));
        mounts.push(container_spec::mount::short::tmpfs(target, options));
    }
    mounts
}

/// The paths of a node that Compose would create. Of the host's system, only folders for sockets are.
pub(super) fn creatable_paths(volumes: &[Volume]) -> Vec<String> {
    let is_for_sockets = |path: &Path| {
        (path.starts_with("/run") || path.starts_with("/var/run")) && path.extension().is_none()
    };
    let of_nodes = volumes
        .iter()
        .filter(|volume| volume.may_create && (volume.project_path.is_none() || volume.is_in_home));
    let mounts = of_nodes.map(|volume| &volume.mount);
    mounts
        .filter(|mount| mount.storage() != Storage::None || is_for_sockets(mount.source.as_ref()))
        .map(|mount| mount.source.clone())
        .collect()
}

/// Whether a bind shows a device or a directory of devices. Only its paths can tell, since it is on a node.
fn is_device(mount: &Mount, privileged: bool) -> bool {
    let Some(path) = mount.source.strip_prefix("/dev/").filter(|_| mount.kind == Kind::Bind) else {
        return false;
    };
    let names: Vec<&str> = path.split('/').filter(|name| !name.is_empty()).collect();
    let Some(first) = names.first() else { return false };
    let stays_a_bind = NO_DEVICE_TREES.contains(first)
        || LINK_DIRECTORIES.contains(first) && names.len() < 3
        || HOTPLUG_DIRECTORIES.contains(first) && privileged;
    mount.target.starts_with("/dev/") && !stays_a_bind
}

/// The binds among a service's volumes that show files of the project.
pub(super) fn of_project(name: &str, volumes: &[Volume], stack: &Stack<'_>) -> Vec<ProjectMount> {
    let project_mount = |volume: &Volume| {
        Some(ProjectMount {
            service: stack.names.get(name).cloned().unwrap_or_default(),
            target: volume.mount.target.clone(),
            source: volume.project_path.clone()?,
            read_only: volume.mount.read_only,
            is_relative: volume.is_relative,
            is_in_home: volume.is_in_home,
            may_create: volume.may_create,
            position: volume.position.clone(),
        })
    };
    volumes.iter().filter_map(project_mount).collect()
}

/// The path on this machine of a bind that shows files of the project.
fn project_path(mount: &Mount, is_relative: bool, directory: &Path) -> Option<PathBuf> {
    let is_inside = directory.parent().is_some() && Path::new(&mount.source).starts_with(directory);
    // Propagation and placeholders have a meaning only on a node.
    let is_of_project = mount.kind == Kind::Bind
        && mount.bind.propagation.is_none()
        && !mount.source.contains("{{")
        && (is_relative || (is_inside && mount.storage() != Storage::None));
    is_of_project.then(|| crate::session::clean(Path::new(&mount.source)))
}

fn item(keys: &Keys<'_>, stack: &Stack<'_>) -> Option<Volume> {
    // As in Compose on Linux, `consistency` and the options of other types have no effect.
    keys.skip(&["consistency", "volume", "bind", "tmpfs", "image"]);
    let Some(kind) = keys.choice("type", &KINDS) else {
        keys.skip_all();
        return None;
    };
    let mut mount = Mount {
        kind,
        source: keys.text("source"),
        target: keys.text("target"),
        read_only: keys.flag("read_only"),
        ..Mount::default()
    };
    let mut may_create = false;
    match kind {
        Kind::Volume => volume(keys, &mut mount, stack),
        Kind::Bind => may_create = bind(keys, &mut mount),
        Kind::Image => mount.subpath = keys.object("image").text("subpath"),
        Kind::Tmpfs => {
            let tmpfs = keys.object("tmpfs");
            mount.tmpfs.size_bytes = tmpfs.nonzero("size");
            mount.tmpfs.mode = tmpfs.nonzero("mode");
        }
    }
    let is_relative = keys.has(RELATIVE);
    let directory = &stack.project.directory;
    let is_in_home = keys.has(crate::node::IN_HOME) && project_path(&mount, is_relative, directory).is_none();
    let project_path = project_path(&mount, is_relative || is_in_home, directory);
    // The deploy replaces this source. Until then it has to pass as a path of Linux.
    if project_path.is_some() && !mount.source.starts_with('/') {
        mount.source.insert(0, '/');
    }
    Some(Volume { mount, project_path, is_relative, is_in_home, may_create, position: keys.position() })
}

/// Returns whether Compose would create a missing source. A node does so once, unless the file asks for it.
fn bind(keys: &Keys<'_>, mount: &mut Mount) -> bool {
    let Some(bind) = keys.maybe_object("bind") else { return true };
    // Nodes do not confine containers with SELinux, so files need no label.
    bind.skip(&["selinux"]);
    let create_host_path = bind.maybe_flag("create_host_path");
    mount.bind.create_source = create_host_path == Some(true);
    mount.bind.propagation = bind.parsed("propagation", Spread::parse).flatten();
    let recursive = bind.text("recursive");
    mount.bind.non_recursive = recursive == "disabled";
    mount.bind.read_only_non_recursive = recursive == "writable";
    create_host_path != Some(false)
}

fn volume(keys: &Keys<'_>, mount: &mut Mount, stack: &Stack<'_>) {
    let options = keys.object("volume");
    mount.volume.no_copy = options.flag("nocopy");
    mount.subpath = options.text("subpath");
    mount.volume.labels = stack.labels(&options);
    let Some(volume) = stack.entry("volumes", &mount.source) else {
        return;
    };
    mount.source = volume.text("name");
    mount.volume.per_node = volume.extension_flag(extension::PER_NODE);
    mount.volume.external = volume.flag("external");
    if mount.volume.external {
        mount.volume.labels.clear();
        super::volume_driver::read_backup(&volume, stack, &mut mount.volume);
        return;
    }
    mount.volume.labels.extend(stack.labels::<Vec<_>>(&volume));
    super::volume_driver::read(&volume, stack, &mut mount.volume);
}
