//! Decides what each mount of the project becomes, and packs the archives.

use std::collections::BTreeMap;
use std::io;
use std::io::Read;
use std::path::{Path, PathBuf};

use compose::{Project, ProjectMount, STACK_LABEL, Translated, short_list};
use container_spec::task::MAX_ARCHIVE_BYTES;
use container_spec::windows::slashed;
use proto::v1::ProjectFolder;
use proto::v1::{FileKind, FileValue, Mount, MountKind, ServiceFile, ServiceSpec, StackFile};

use super::Local;
use super::kept::Deployed;
use super::place::{self, Data, PATH_LABEL, Place};
use super::snapshot::Snapshot;
use crate::error::{CommandError, Kind};
use crate::ship::Source;

/// Of the room in the log, this is kept for the references that stand for larger archives.
const REFERENCE_BYTES: usize = 128 << 10;

/// Marks the mount of a path that the project does not have.
const MISSING_LABEL: &str = "roadstead.missing";

/// For the lists of files that nodes check for conflicts.
const MAX_LISTING_BYTES: usize = 3 << 20;

/// What is left for the caller to do.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Folders that are bound on this machine and do not exist yet.
    pub(super) missing_folders: Vec<PathBuf>,
    pub(super) warnings: Vec<String>,
    /// The archives that the log has no room for, by their names.
    pub(super) images: BTreeMap<String, Source>,
}

struct Layout<'a> {
    project: &'a Project,
    local: &'a Local,
    /// Outer paths first.
    mounts: Vec<&'a ProjectMount>,
    data: Vec<Data>,
    /// The places of paths that no service writes.
    read_only: BTreeMap<&'a Path, Place>,
    /// By the name of their volume; for an anonymous one, by the name of its path.
    archives: BTreeMap<String, Vec<u8>>,
    /// What is sent to the volumes that exist already.
    folders: Vec<ProjectFolder>,
    /// Writable paths that bring files, and so may be configuration that lacks `:ro`.
    with_files: Vec<String>,
    outcome: Outcome,
}

/// Rewrites the stack's project mounts, and adds their archives to its files.
pub(super) fn apply(
    project: &Project,
    stack: &mut Translated,
    deployed: &Deployed,
    local: &Local,
) -> Result<Outcome, CommandError> {
    let all = stack.project_mounts.clone();
    // A socket or device cannot be sent, so it stays a bind.
    let is_plain = |path: &Path| path.metadata().map_or(true, |found| found.is_dir() || found.is_file());
    let mut mounts: Vec<&ProjectMount> = all.iter().filter(|mount| is_plain(&mount.source)).collect();
    mounts.sort_by_key(|mount| &mount.source);
    let mut layout = Layout {
        project,
        local,
        data: deployed.data(project, stack, &mounts, local.is_only_node),
        mounts: mounts.clone(),
        read_only: BTreeMap::new(),
        archives: BTreeMap::new(),
        with_files: Vec::new(),
        folders: Vec::new(),
        outcome: Outcome::default(),
    };
    for mount in mounts.iter().filter(|mount| !mount.read_only) {
        layout.place_writable(mount)?;
    }
    for mount in mounts.iter().filter(|mount| mount.read_only) {
        layout.place_read_only(mount, deployed)?;
    }
    let mut missing = std::collections::BTreeSet::new();
    for mount in &mounts {
        missing.extend(layout.check_exists(mount, deployed)?);
    }
    layout.warn_of(Vec::from_iter(missing), "missing, so mounted as an empty folder, as under Compose");
    // Last, since these can do without an archive if there is no room left.
    layout.pack_kept_volumes();
    layout.warn();
    for spec in stack.spec.services.iter_mut().filter_map(|service| service.spec.as_mut()) {
        layout.rewrite(spec);
    }
    stack.spec.folders = layout.folders;
    stack.spec.files.extend(layout.archives.into_iter().map(|(name, data)| StackFile {
        kind: FileKind::Secret.into(),
        name: secret_name(&name),
        labels: [(STACK_LABEL.to_owned(), project.name().to_owned())].into(),
        value: Some(FileValue { data }),
        is_template: false,
        is_archive: true,
    }));
    Ok(layout.outcome)
}

fn secret_name(archive: &str) -> String {
    format!("{archive}.tar.gz")
}

impl<'a> Layout<'a> {
    fn relative(&self, path: &Path) -> String {
        place::relative(self.project.directory(), path)
    }

    /// The name of the volume or archive of `path`. A folder that was renamed may have kept the first choice.
    fn name(&self, path: &Path) -> String {
        let mut relative = self.relative(path);
        loop {
            let name = place::name(self.project.name(), &relative);
            if !self.data.iter().any(|data| data.place.volume_name() == Some(&name)) {
                return name;
            }
            relative.push('/');
        }
    }

    fn error(&self, mount: &ProjectMount, what: &str) -> CommandError {
        let path = short_list([self.relative(&mount.source)]);
        CommandError::new(Kind::Invalid, format!("{}: {path} {what}", mount.position))
    }

    fn place_writable(&mut self, mount: &ProjectMount) -> Result<(), CommandError> {
        let path = &mount.source;
        if place::locate(&self.data, path).is_some() {
            return Ok(());
        }
        let mut place = Place::Host(path.clone());
        if !self.local.is_only_node {
            if let Some((_, container)) =
                self.local.written.iter().find(|(written, _)| written.starts_with(path))
            {
                return Err(self
                    .error(mount, &format!("cannot be copied while the container {container} writes to it"))
                    .hint("stop that container first, for example with:  docker compose down"));
            }
            let name = self.name(path);
            let volume = Place::volume(name.clone(), path);
            match self.pack(&name, &[(path, &volume)], mount.is_relative) {
                Ok(has_files) => {
                    self.with_files
                        .extend(has_files.then(|| place::relative(self.project.directory(), path)));
                    place = volume;
                }
                Err(error) if mount.is_relative => return Err(self.not_sent(mount, &error)),
                // Written as an absolute path, it may well be one of a node.
                Err(_) => {}
            }
        }
        self.data.push(Data { path: path.clone(), place, is_kept: false });
        Ok(())
    }

    fn place_read_only(&mut self, mount: &'a ProjectMount, deployed: &Deployed) -> Result<(), CommandError> {
        let path = mount.source.as_path();
        if place::locate(&self.data, path).is_some() || self.read_only.contains_key(path) {
            return Ok(());
        }
        let mut place = Place::Host(path.to_owned());
        if !self.local.is_only_node {
            let volume = Place::volume(String::new(), path);
            let old =
                deployed.mount(&mount.service, &mount.target).filter(|old| old.kind() == MountKind::Bind);
            match (self.pack(&self.name(path), &[(path, &volume)], mount.is_relative && old.is_none()), old) {
                (Ok(_), _) if mount.is_relative || !place::is_missing(path) => place = volume,
                (Err(_), Some(old)) if mount.is_relative => place = Place::Host(old.source.clone().into()),
                (Err(error), None) if mount.is_relative => return Err(self.not_sent(mount, &error)),
                _ => _ = self.archives.remove(&self.name(path)),
            }
        }
        self.read_only.insert(path, place);
        Ok(())
    }

    fn not_sent(&self, mount: &ProjectMount, error: &io::Error) -> CommandError {
        self.error(mount, &format!("cannot be sent to the nodes: {}", short_list([error.to_string()])))
            .hint("mount only the files that the service needs, or copy them into its image")
            .hint("or put it on a node, and mount it by its absolute path there")
    }

    fn place_of(&self, path: &Path) -> Option<Place> {
        place::locate(&self.data, path).map(|(_, place)| place).or_else(|| self.read_only.get(path).cloned())
    }

    /// A missing path becomes an empty folder, unless a deployed service has its content. Returns it if it was hardly meant as one.
    fn check_exists(
        &mut self,
        mount: &ProjectMount,
        deployed: &Deployed,
    ) -> Result<Option<String>, CommandError> {
        let path = &mount.source;
        // It would be another volume than that of the other spelling, and an empty one when deployed from Linux.
        let is_checked = !cfg!(target_os = "linux") && path.starts_with(self.project.directory());
        if let Some(name) = is_checked.then(|| place::other_case(self.project.directory(), path)).flatten() {
            let error = self.error(mount, &format!("is spelled {name:?} on disk"));
            return Err(error.hint("write it in the same upper and lower case: nodes tell them apart"));
        }
        let data = place::locate(&self.data, path).map(|(data, _)| data);
        let is_real = self.place_of(path) == Some(Place::Host(path.clone()));
        let is_here = is_real && self.local.is_only_node;
        let is_elsewhere = is_real || data.is_some_and(|data| data.is_kept);
        if !place::is_missing(path) || (is_elsewhere && !is_here) {
            return Ok(None);
        }
        let holds_data = data.is_some() || self.data.iter().any(|data| data.path.starts_with(path));
        let is_unexpected = place::looks_like_file(path) || !(is_here || holds_data);
        let had_content = deployed
            .mount(&mount.service, &mount.target)
            .is_some_and(|old| !old.labels.contains_key(MISSING_LABEL));
        if !mount.may_create || is_unexpected && had_content {
            return Err(self.error(mount, "does not exist").hint("create it, or remove the mount"));
        }
        self.outcome.missing_folders.extend(is_here.then(|| path.clone()));
        Ok(is_unexpected.then(|| self.relative(path)))
    }

    /// Makes the archive `name` of paths that lie in one volume, unless there is nothing. Returns whether it has files.
    /// A path that may as well be one of a node is not `may_be_large`, and is sent only if it fits into the log.
    fn pack(&mut self, name: &str, parts: &[(&Path, &Place)], may_be_large: bool) -> io::Result<bool> {
        let mut snapshot = Snapshot::default();
        for (path, place) in parts {
            let Place::Volume { name: volume, subpath } = place else { continue };
            let is_inside = |inner: &&Path| inner != path && place::below(path, inner).is_some();
            let elsewhere: Vec<&Path> =
                self.data.iter().map(|data| data.path.as_path()).filter(is_inside).collect();
            snapshot.add(subpath, path, &elsewhere)?;
            let is_kept = self.data.iter().any(|data| data.is_kept && data.path == *path);
            if place::is_missing(path) && !is_kept && (volume.is_empty() || place::looks_like_file(path)) {
                snapshot.add_directory(subpath);
            }
            // What is mounted from inside a volume, or into a read-only one, has to be there.
            for inner in self
                .mounts
                .iter()
                .map(|mount| mount.source.as_path())
                .chain(elsewhere.clone())
                .filter(is_inside)
            {
                let name = subpath.join(inner.strip_prefix(path).unwrap_or(inner));
                if inner.is_file() {
                    snapshot.add(&name, inner, &[])?;
                } else if inner.is_dir() || !place::looks_like_file(inner) || !elsewhere.contains(&inner) {
                    snapshot.add_directory(&name);
                }
            }
        }
        if snapshot.is_empty() {
            return Ok(false);
        }
        let used = self.archives.values().map(Vec::len).sum::<usize>() + REFERENCE_BYTES;
        let (mut layer, files) = snapshot.pack()?;
        let mut archive = Vec::new();
        if layer.size <= MAX_ARCHIVE_BYTES.saturating_sub(used) as u64 {
            layer.file.read_to_end(&mut archive)?;
        } else if may_be_large {
            let of_preview = crate::deploy::preview::image_name(self.project, "files");
            let image = Source::of_layer(
                &of_preview.unwrap_or_else(|| format!("{}-files", self.project.name())),
                layer,
            );
            archive.extend(image.reference.bytes());
            self.outcome.images.insert(secret_name(name), image);
        } else {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.list(name, files);
        self.archives.insert(name.to_owned(), archive);
        Ok(snapshot.has_files())
    }

    /// Notes the files for a volume that exists already, whose node checks them for conflicts.
    fn list(&mut self, volume: &str, files: BTreeMap<String, u64>) {
        let Some(data) =
            self.data.iter().find(|data| data.is_kept && data.place.volume_name() == Some(volume))
        else {
            return;
        };
        let folder = ProjectFolder {
            volume: volume.to_owned(),
            path: self.relative(&data.path),
            files: files.into_iter().collect(),
        };
        if self
            .folders
            .iter()
            .chain([&folder])
            .flat_map(|folder| folder.files.keys())
            .map(|path| path.len() + 16)
            .sum::<usize>()
            <= MAX_LISTING_BYTES
        {
            self.folders.push(folder);
        } else {
            self.warn_of(
                vec![folder.path],
                "too many files to check for conflicts; one that a service has changed stays as it is",
            );
        }
    }

    /// A volume follows the project in what containers have not changed.
    fn pack_kept_volumes(&mut self) {
        let kept: Vec<Data> = self.data.iter().filter(|data| data.is_kept).cloned().collect();
        let mut volumes = BTreeMap::<&str, Vec<(&Path, &Place)>>::new();
        for Data { path, place, .. } in &kept {
            if let Some(name) = place.volume_name() {
                volumes.entry(name).or_default().push((path, place));
            }
        }
        let mut not_sent = Vec::new();
        for (name, parts) in volumes {
            let paths: Vec<String> = parts.iter().map(|(path, _)| self.relative(path)).collect();
            match self.pack(name, &parts, true) {
                Ok(true) => self.with_files.extend(paths),
                Ok(false) => {}
                Err(_) => not_sent.extend(paths),
            }
        }
        self.warn_of(not_sent, "too large or unreadable, so not sent; the stack's volume stays as it is");
    }

    fn warn(&mut self) {
        let kept = || self.data.iter().filter(|data| data.is_kept);
        let places = kept().map(|data| (data.path.as_path(), &data.place));
        let mut on_nodes = Vec::new();
        for (path, place) in places.chain(self.read_only.iter().map(|(path, place)| (*path, place))) {
            let is_relative =
                self.mounts.iter().any(|mount| mount.is_relative && mount.source.starts_with(path));
            match place {
                Place::Host(real) if is_relative && (real != path || !self.local.is_only_node) => {
                    on_nodes.push(format!("{} ({})", self.relative(path), real.display()));
                }
                _ => {}
            }
        }
        let mut renamed = Vec::new();
        for data in kept() {
            let name_of = |path: &Path| place::name(self.project.name(), &self.relative(path));
            let name = data
                .place
                .volume_name()
                .filter(|name| !data.path.ancestors().any(|path| name_of(path) == *name));
            renamed.extend(name.map(|name| format!("{} ({name})", self.relative(&data.path))));
        }
        self.warn_of(on_nodes, "not sent; the tasks keep the node's path that an earlier deploy mounted");
        self.warn_of(
            renamed,
            "kept in the volume that the mount had before; mount a named volume to start empty",
        );
        let mut with_files = std::mem::take(&mut self.with_files);
        with_files.sort();
        self.warn_of(
            with_files,
            "writable, so kept on one node with its tasks; add :ro where they only read",
        );
    }

    fn warn_of(&mut self, paths: Vec<String>, message: &str) {
        if !paths.is_empty() {
            self.outcome.warnings.push(format!("{}: {message}", short_list(paths)));
        }
    }

    fn rewrite(&self, spec: &mut ServiceSpec) {
        let (Some(options), Some(container)) = (&mut spec.options, &mut spec.container) else { return };
        let mut add = |old: &Mount, path: &Path| {
            let (mount, archive) = self.mount(old, path);
            container.files.extend(archive.map(|source| ServiceFile {
                kind: FileKind::Secret.into(),
                image:
                    self.outcome.images.get(&source).map(|image| image.reference.clone()).unwrap_or_default(),
                source,
                target: mount.target.clone(),
                is_archive: true,
                ..ServiceFile::default()
            }));
            mount
        };
        for own in self.mounts.iter().filter(|mount| mount.service == spec.name) {
            let Some(mount) = options.mounts.iter_mut().find(|mount| mount.target == own.target) else {
                continue;
            };
            let bind = mount.clone();
            *mount = add(&bind, &own.source);
            // Data below it that is kept elsewhere shows through a mount of its own.
            let outer = self.place_of(&own.source);
            for data in &self.data {
                let Some(rest) = place::below(&own.source, &data.path) else { continue };
                let target = Path::new(&own.target).join(rest);
                let is_shown = outer.as_ref().is_some_and(|outer| outer.join(rest) == data.place);
                let is_covered = |other: &Mount| {
                    target.starts_with(&other.target) && other.target.len() > own.target.len()
                };
                if !is_shown && !options.mounts.iter().any(is_covered) {
                    options.mounts.push(add(&Mount { target: slashed(&target), ..bind.clone() }, &data.path));
                }
            }
        }
    }

    /// What the bind of `path` becomes, and the secret that holds its archive.
    fn mount(&self, bind: &Mount, path: &Path) -> (Mount, Option<String>) {
        let (name, subpath) = match self.place_of(path) {
            Some(Place::Volume { name, subpath }) => (name, subpath),
            Some(Place::Host(real)) => {
                return (Mount { source: slashed(&real), ..bind.clone() }, None);
            }
            None => return (bind.clone(), None),
        };
        let archive = if name.is_empty() { self.name(path) } else { name.clone() };
        let labels = [(STACK_LABEL, self.project.name().to_owned()), (PATH_LABEL, self.relative(path))];
        let mount = Mount {
            kind: MountKind::Volume.into(),
            labels: labels
                .into_iter()
                .filter(|_| !name.is_empty())
                .chain(
                    (name.is_empty() && place::is_missing(path)).then(|| (MISSING_LABEL, "true".to_owned())),
                )
                .map(|(key, value)| (key.to_owned(), value))
                .collect(),
            source: name,
            target: bind.target.clone(),
            read_only: bind.read_only,
            subpath: slashed(&subpath),
            no_copy: true,
            ..Mount::default()
        };
        (mount, self.archives.contains_key(&archive).then(|| secret_name(&archive)))
    }
}
