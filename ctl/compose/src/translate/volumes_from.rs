//! `volumes_from`: a service gets the mounts of others, and so runs where their data is.

use std::collections::BTreeMap;

use container_spec::mount::{self, Kind};

use super::Stack;
use super::keys::Keys;
use super::mounts::{self, Volume};

const KEY: &str = "volumes_from";

/// The `volumes` of each service, with those that it takes from others.
pub(super) fn all_mounts<'a>(stack: &Stack<'a>) -> BTreeMap<&'a str, Vec<Volume>> {
    let mut done = BTreeMap::new();
    for (name, _) in stack.project.model.entries_of("services") {
        resolve(name, stack, &mut done);
    }
    done
}

/// Loading has refused circles, and limits the number of services.
fn resolve<'a>(name: &'a str, stack: &Stack<'a>, done: &mut BTreeMap<&'a str, Vec<Volume>>) {
    let Some(service) = stack.entry("services", name) else { return };
    // The translation of the service reads the other keys.
    service.skip_all();
    if done.contains_key(name) {
        return;
    }
    let mut volumes = mounts::volumes(name, &service, stack);
    // Of two mounts on one target the service's own wins, and then the later one.
    for text in service.texts(KEY).iter().rev() {
        let Some((other, read_only)) = source(text, &service, stack) else { continue };
        resolve(other, stack, done);
        let shared = done.get(other).into_iter().flatten().filter(|volume| volume.mount.kind != Kind::Tmpfs);
        let shared: Vec<&Volume> = shared.collect();
        match shared.is_empty() {
            true => service.error(
                KEY,
                format!(
                    "{other} has no volumes in the file; list the VOLUME paths of its image under its volumes"
                ),
            ),
            false => service.warning(
                KEY,
                "shares only what the file lists under volumes, not further VOLUME paths of the image",
            ),
        }
        for volume in shared {
            let is_taken = volumes.iter().any(|own| own.mount.target == volume.mount.target);
            // One more than allowed is enough for the error.
            if !is_taken && volumes.len() <= mount::MAX_MOUNTS {
                let mut volume = volume.clone();
                volume.mount.read_only |= read_only;
                volumes.push(volume);
            }
        }
    }
    done.insert(name, volumes);
}

/// Reads `SERVICE[:ro|rw]`. `None` also for a service that is optional and not active.
fn source<'a>(text: &str, service: &Keys<'_>, stack: &Stack<'a>) -> Option<(&'a str, bool)> {
    let (name, mode) = text.split_once(':').unwrap_or((text, "rw"));
    if name == "container" {
        service.error(KEY, "tasks cannot use the mounts of a container outside the stack; mount its volume with external: true");
        return None;
    }
    if !mode.split(',').all(|option| ["ro", "rw", "z", "Z"].contains(&option)) {
        service.error(KEY, format!("{text:?}: expected SERVICE, SERVICE:ro or SERVICE:rw"));
    }
    let (name, _) = stack.project.model.get("services")?.entries().get_key_value(name)?;
    Some((name, mode.split(',').any(|option| option == "ro")))
}
