//! Mounts: `[SOURCE:]TARGET[:OPTIONS]`, and the paths of the host that mounts and volumes name.

use std::path::Path;

use container_spec::windows::{has_drive, slashed};

use super::Long;
use crate::node::{Node, RELATIVE};
use crate::session::clean;
use crate::shape::Context;

pub(crate) fn mount(node: Node, context: &Context<'_>) -> Long {
    let mut mount = match node.text() {
        Some(text) => parse(text, &node, context)?,
        None => node,
    };
    let source = mount.text_of("source");
    let is_of_windows = has_drive(source) || source.starts_with(r"\\");
    if mount.text_of("type") == "bind" && !source.is_empty() && (cfg!(windows) || !is_of_windows) {
        // No node has a drive or the home directory of Windows: such a path is this machine's, as a relative one is.
        let is_relative = !source.starts_with('/') && (cfg!(windows) || !source.starts_with('~'));
        let is_in_home = source.starts_with('~');
        mount.set("source", context.absolute(source));
        mount.set(RELATIVE, is_relative);
        mount.set(crate::node::IN_HOME, is_in_home);
    }
    if !mount.text_of("target").is_empty() {
        mount.set("target", slashed(&clean(Path::new(mount.text_of("target")))));
    }
    Ok(mount)
}

fn parse(text: &str, node: &Node, context: &Context<'_>) -> Long {
    // Compose takes the shortest strings for a target without looking at them.
    if (1..=2).contains(&text.len()) {
        return Ok(node.object([("type", "volume".into()), ("target", text.into())]));
    }
    let mut parts = Vec::new();
    let mut rest = Some(text);
    while let Some(text) = rest {
        let skip = if has_drive(text) { 2 } else { 0 };
        let end = text[skip..].find(':').map_or(text.len(), |index| skip + index);
        parts.push(&text[..end]);
        rest = text.get(end + 1..);
    }
    let wrong = || context.error(node, format!("{text:?}: expected [SOURCE:]TARGET[:OPTIONS]"));
    let (source, target, options) = match parts[..] {
        _ if parts.contains(&"") => return Err(wrong()),
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err(wrong()),
    };
    let is_path = source.starts_with(['.', '/', '~']) || source.starts_with(r"\\") || has_drive(source);
    let kind = if is_path { "bind" } else { "volume" };
    let mut mount =
        node.object([("type", kind.into()), ("source", source.into()), ("target", target.into())]);
    mount.insert(kind, node.object([]));
    for option in options.split(',') {
        match option {
            "ro" | "rw" => mount.set("read_only", option == "ro"),
            "nocopy" => mount.insert_below("volume", "nocopy", node.with(true)),
            "z" | "Z" => mount.insert_below("bind", "selinux", node.with(option)),
            "private" | "rprivate" | "shared" | "rshared" | "slave" | "rslave" => {
                mount.insert_below("bind", "propagation", node.with(option));
            }
            // These have no effect on Linux.
            "" | "cached" | "delegated" | "consistent" => {}
            _ => {
                context.session.warn(&node.at, format!("{}: the option {option:?} is ignored", context.path));
            }
        }
    }
    Ok(mount)
}

/// A local volume that binds a directory may name it by a relative path.
pub(crate) fn device(mut node: Node, context: &Context<'_>) -> Long {
    if node.text_of("driver") == "local"
        && let Some(options) = node.get_mut("driver_opts")
        && options.text_of("o") == "bind"
        && options.get("device").is_some()
    {
        options.set("device", context.absolute(options.text_of("device")));
    }
    Ok(node)
}
