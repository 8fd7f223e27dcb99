//! The data that a stack has already. It stays where it is, whichever machine or directory a deploy comes from.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use compose::{Project, ProjectMount, SHARED_VOLUME_LABEL, Translated};
use proto::v1::{Mount, MountKind, ServiceSpec, StackSpec};

use super::place::{self, Data, PATH_LABEL, Place};
use crate::error::{CommandError, Kind};

/// What the cluster knows of a stack.
#[derive(Debug, Default)]
pub(super) struct Deployed {
    /// The mounts of its services, each after the service's name.
    mounts: Vec<(String, Mount)>,
    /// Its volumes and host paths, also those that no service mounts now.
    recorded: BTreeSet<String>,
}

/// A writable mount of the deployed stack that may hold files of the project.
struct Written<'a> {
    service: &'a str,
    mount: &'a Mount,
    place: Place,
    /// The path of this machine that it stands for, if the project has not moved.
    path: PathBuf,
}

impl Deployed {
    pub(super) fn new(services: impl IntoIterator<Item = ServiceSpec>, recorded: BTreeSet<String>) -> Self {
        let mounts = |spec: ServiceSpec| {
            spec.options.unwrap_or_default().mounts.into_iter().map(move |mount| (spec.name.clone(), mount))
        };
        Self { mounts: services.into_iter().flat_map(mounts).collect(), recorded }
    }

    /// Whether the stack has had data at this path of a node.
    pub(super) fn has_path(&self, path: &Path) -> bool {
        path.to_str().is_some_and(|path| self.recorded.contains(path))
    }

    /// What a service has at `target` now.
    pub(super) fn mount(&self, service: &str, target: &str) -> Option<&Mount> {
        self.mounts
            .iter()
            .find(|(name, mount)| name == service && mount.target == target)
            .map(|(_, mount)| mount)
    }

    /// `volumes_from` gives anonymous volumes a name. Neither its coming nor its going may swap one for an empty one.
    pub(super) fn keep_shared_volumes(&self, stack: &mut StackSpec) -> Result<(), CommandError> {
        let is_anonymous =
            |mount: &Mount| mount.kind() == MountKind::Volume && mount.source.is_empty() && !mount.read_only;
        let is_shared = |mount: &Mount| mount.labels.contains_key(SHARED_VOLUME_LABEL);
        for spec in stack.services.iter_mut().filter_map(|service| service.spec.as_mut()) {
            for mount in spec.options.iter_mut().flat_map(|options| &mut options.mounts) {
                let Some(old) = self.mount(&spec.name, &mount.target) else { continue };
                if is_anonymous(mount) && is_shared(old) {
                    mount.source.clone_from(&old.source);
                    mount.labels.clone_from(&old.labels);
                } else if is_shared(mount) && is_anonymous(old) {
                    let name = &spec.name;
                    let target = &mount.target;
                    let message = format!(
                        "volumes_from cannot share {target:?} of {name}: its data is in an anonymous volume of each task"
                    );
                    return Err(CommandError::new(Kind::Invalid, message)
                        .hint("copy the data to a named volume, and mount that instead"));
                }
            }
        }
        Ok(())
    }

    /// The places that the stack has for what `mounts` write. They are sorted with outer paths first.
    pub(super) fn data(
        &self,
        project: &Project,
        stack: &Translated,
        mounts: &[&ProjectMount],
        is_only_node: bool,
    ) -> Vec<Data> {
        let directory = project.directory();
        let writable: Vec<&ProjectMount> = mounts.iter().copied().filter(|mount| !mount.read_only).collect();
        let written = self.written(directory, stack);
        let is_in_use = |old: &&Written<'_>| {
            let is_of_project = old.place.volume_name().is_some() || old.path.starts_with(directory);
            let overlaps = |path: &Path| path.starts_with(&old.path) || old.path.starts_with(path);
            writable.iter().any(|new| new.source == old.path || (is_of_project && overlaps(&new.source)))
        };
        let kept = |path: &Path, place: Place| Data { path: path.to_owned(), place, is_kept: true };
        let mut found: Vec<Data> =
            written.iter().filter(is_in_use).map(|old| kept(&old.path, old.place.clone())).collect();
        for new in &writable {
            if place::locate(&found, &new.source).is_some() {
                continue;
            }
            let is_free = |place: &Place| !found.iter().any(|data| data.place.contains(place));
            let free = written.iter().filter(|old| is_free(&old.place));
            let matches = free.filter_map(|old| Some((likeness(old, new, directory, is_only_node)?, old)));
            let moved = matches
                .max_by_key(|(likeness, _)| *likeness)
                .map(|(_, old)| (new.source.as_path(), old.place.clone()));
            let known =
                moved.or_else(|| self.recorded(project, &new.source).filter(|(_, place)| is_free(place)));
            found.extend(known.map(|(path, place)| kept(path, place)));
        }
        found.sort_by(|a, b| a.path.cmp(&b.path));
        let mut outermost: Vec<Data> = Vec::new();
        for data in found {
            let is_implied = place::locate(&outermost, &data.path)
                .is_some_and(|(outer, place)| outer.path == data.path || place == data.place);
            outermost.extend((!is_implied).then_some(data));
        }
        outermost
    }

    fn written(&self, directory: &Path, stack: &Translated) -> Vec<Written<'_>> {
        let options =
            stack.spec.services.iter().filter_map(|service| service.spec.as_ref()?.options.as_ref());
        let mut of_nodes: BTreeSet<&Path> =
            options.flat_map(|options| &options.mounts).map(|mount| mount.source.as_ref()).collect();
        for mount in &stack.project_mounts {
            of_nodes.remove(mount.source.as_path());
        }
        let writable = self.mounts.iter().filter(|(_, mount)| !mount.read_only);
        let written = writable.filter_map(|(service, mount)| {
            let (place, path) = match mount.kind() {
                MountKind::Bind if !of_nodes.contains(Path::new(&mount.source)) => {
                    (Place::Host(mount.source.clone().into()), mount.source.clone().into())
                }
                MountKind::Volume => (
                    Place::Volume { name: mount.source.clone(), subpath: mount.subpath.clone().into() },
                    place::absolute(directory, mount.labels.get(PATH_LABEL)?),
                ),
                _ => return None,
            };
            Some(Written { service, mount, place, path })
        });
        written.collect()
    }

    /// The place of `path`, or of a folder above it, from a service or stack that has been removed since.
    fn recorded<'a>(&self, project: &Project, path: &'a Path) -> Option<(&'a Path, Place)> {
        path.ancestors().filter(|outer| place::below(outer, path).is_some()).find_map(|outer| {
            let name = place::name(project.name(), &place::relative(project.directory(), outer));
            let is_of_project = outer == path || outer.starts_with(project.directory());
            if self.recorded.contains(&name) {
                return Some((outer, Place::volume(name, outer)));
            }
            (is_of_project && self.recorded.contains(outer.to_str()?))
                .then(|| (outer, Place::Host(outer.to_owned())))
        })
    }
}

/// Whether `old` is what `new` was before the project, the service or the target changed; more is surer. Two of these
/// three must be the same.
fn likeness(old: &Written<'_>, new: &ProjectMount, directory: &Path, is_only_node: bool) -> Option<usize> {
    let relative = place::relative(directory, &new.source);
    let names: PathBuf =
        Path::new(&relative).components().filter(|part| matches!(part, Component::Normal(_))).collect();
    let is_same_path = old.path.ends_with(&names);
    let is_same_target = old.mount.target == new.target;
    // On the node itself both folders are real, and the file has chosen the other one.
    if is_only_node && !is_same_path && old.place.volume_name().is_none() {
        return None;
    }
    // Every path ends like the project's own directory.
    if names.as_os_str().is_empty() && !is_same_target {
        return None;
    }
    let count =
        [is_same_path, old.service == new.service, is_same_target].into_iter().filter(|same| *same).count();
    (count >= 2).then_some(count)
}
