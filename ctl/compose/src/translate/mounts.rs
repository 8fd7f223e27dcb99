//! Volumes, bind mounts, images and tmpfs of a service.

use proto::v1::{Mount, MountKind};

use super::Stack;
use super::keys::Keys;

const KINDS: [(&str, MountKind); 4] = [
    ("volume", MountKind::Volume),
    ("bind", MountKind::Bind),
    ("tmpfs", MountKind::Tmpfs),
    ("image", MountKind::Image),
];

/// `is_placed`: the service has constraints, so its author has thought about where its data is.
pub(super) fn mounts(service: &Keys<'_>, is_placed: bool, stack: &Stack<'_>) -> Vec<Mount> {
    let mut mounts: Vec<Mount> =
        service.objects("volumes").iter().filter_map(|keys| mount(keys, is_placed, stack)).collect();
    for text in service.texts("tmpfs") {
        let (target, options) = text.split_once(':').unwrap_or((&text, ""));
        mounts.push(container_spec::mount::short::tmpfs(target, options).into());
    }
    mounts
}

fn mount(keys: &Keys<'_>, is_placed: bool, stack: &Stack<'_>) -> Option<Mount> {
    // It has no effect on Linux.
    keys.skip(&["consistency"]);
    let Some(kind) = keys.choice("type", &KINDS) else {
        keys.skip_all();
        return None;
    };
    let mut mount = Mount {
        kind: kind.into(),
        source: keys.text("source"),
        target: keys.text("target"),
        read_only: keys.flag("read_only"),
        ..Mount::default()
    };
    match kind {
        MountKind::Volume => volume(keys, &mut mount, is_placed, stack),
        MountKind::Bind => bind(keys, &mut mount),
        MountKind::Image => mount.subpath = keys.object("image").text("subpath"),
        MountKind::Tmpfs => {
            let tmpfs = keys.object("tmpfs");
            mount.tmpfs_size_bytes = tmpfs.number("size").unwrap_or(0);
            mount.tmpfs_mode = tmpfs.nonzero("mode");
        }
    }
    for (other, _) in KINDS.iter().filter(|(_, other)| *other != kind) {
        keys.ignore(other, "the mount is of another type; remove these options");
    }
    Some(mount)
}

fn bind(keys: &Keys<'_>, mount: &mut Mount) {
    let source = &mount.source;
    keys.warning(
        "",
        format!("{source} is not copied, so it must exist on each node that runs a task; use configs for files, or a volume"),
    );
    let Some(bind) = keys.maybe_object("bind") else {
        return;
    };
    bind.ignore("selinux", "nodes do not relabel files for SELinux; remove it");
    mount.create_source = bind.maybe_flag("create_host_path").unwrap_or(true);
    mount.propagation = bind.text("propagation");
    let recursive = bind.text("recursive");
    mount.non_recursive = recursive == "disabled";
    mount.read_only_non_recursive = recursive == "writable";
}

fn volume(keys: &Keys<'_>, mount: &mut Mount, is_placed: bool, stack: &Stack<'_>) {
    let options = keys.object("volume");
    mount.no_copy = options.flag("nocopy");
    mount.subpath = options.text("subpath");
    mount.labels = stack.labels(&options);
    let Some(volume) = stack.entry("volumes", &mount.source) else {
        return;
    };
    mount.source = volume.text("name");
    if volume.flag("external") {
        mount.labels.clear();
        let message =
            "a node that lacks this volume creates an empty one; create it on each node that runs a task";
        volume.warning("external", message);
        return;
    }
    if !["", "local"].contains(&volume.text("driver").as_str()) {
        volume.error(
            "driver",
            "nodes have only the driver local; mount shared storage with driver_opts (type, device, o)",
        );
    }
    mount.labels.extend(stack.labels::<Vec<_>>(&volume));
    mount.driver_options = volume.pairs("driver_opts");
    if !is_placed && !mount.driver_options.contains_key("device") {
        let message = "each node has its own copy of a volume; keep its services on one node with deploy.placement.constraints";
        volume.warning("", message);
    }
}
