//! What a container changed: its overlay's writable directory beside its layers. Whiteouts are what it removed, an
//! opaque directory hides all the layers have under its name, and everything else was added or changed.
//!
//! A renamed directory of the image only names its old place (a redirect); its content is read from the layers.
//!
//! The engine mounts overlays without metadata-only copies. Kernels may have had them on for what an earlier version
//! mounted: then a part of a file is still in the layers, and is refused rather than taken for nothing.

use std::collections::BTreeMap;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use confined::openat2;
use rustix::fs::{
    AtFlags, CWD, Dir, FileType, Mode, OFlags, ResolveFlags, Stat, fgetxattr, fstat, getxattr, openat, statat,
};
use rustix::io::Errno;

use super::FilesError;
use super::pack::PackError;
use super::root::{child, place};

/// The files and where they appear in the container.
pub(crate) const BOUND: [(&str, &str); 3] =
    [("hosts", "/etc/hosts"), ("hostname", "/etc/hostname"), ("resolv.conf", "/etc/resolv.conf")];

/// Directories inside each other. Each is a descriptor that is open meanwhile.
const DEPTH: usize = 900;
/// Bytes of a directory's path in the image, below a renamed one. With a name in it, it must fit the kernel's 4096.
const MAX_MOVED_PATH: usize = 3800;

/// On a directory that has another name in the layers.
const REDIRECT: &str = "trusted.overlay.redirect";
/// On a file whose data is in the layers.
const METACOPY: &str = "trusted.overlay.metacopy";

const DIRECTORY: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// What happened to a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// It is not in the image.
    Added,
    /// It is in the image, and another now.
    Changed,
    /// It was in the image.
    Deleted,
}

/// One path that is not as in the image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// From the root, with a leading slash.
    pub path: Vec<u8>,
    /// What happened to it.
    pub kind: ChangeKind,
}

/// Something that is not as in the image, as a visitor sees it.
#[derive(Debug)]
pub(super) enum Seen<'a> {
    /// A directory, file or anything else; `opaque` hides what the layers have below it.
    Here { marked: &'a OwnedFd, stat: Stat, opaque: bool },
    /// Something of the image below a renamed directory. It has the image's ids.
    Moved { marked: &'a OwnedFd, stat: Stat },
    /// A whiteout.
    Gone,
}

type Visitor<'a> = dyn FnMut(&[u8], Seen<'_>) -> Result<(), PackError> + 'a;

/// A directory of the writable one, whose entries are being visited.
struct Level {
    /// Its path with a trailing slash; empty at the root.
    prefix: Vec<u8>,
    /// The same for the directory of the image that shows through it, if any does.
    origin: Option<Vec<u8>>,
    /// It or a directory above it was renamed, so what shows through it is visited too.
    is_moved: bool,
    entries: Dir,
    fd: OwnedFd,
}

/// Goes through the changes, parents before what is in them. Paths have no leading slash.
pub(super) fn walk(upper: &Path, layers: &Layers, visit: &mut Visitor<'_>) -> Result<(), PackError> {
    let failed = |path: &[u8], fault| FilesError::system("read", path, fault);
    let fd = openat(CWD, upper, DIRECTORY, Mode::empty()).map_err(|fault| failed(b"/", fault))?;
    let entries = Dir::read_from(&fd).map_err(|fault| failed(b"/", fault))?;
    let mut levels =
        vec![Level { prefix: Vec::new(), origin: Some(Vec::new()), is_moved: false, entries, fd }];
    while let Some(level) = levels.last_mut() {
        let Some(entry) = level.entries.read() else {
            if let Some(origin) = level.origin.as_deref().filter(|_| level.is_moved) {
                walk_moved(layers, origin, level, visit)?;
            }
            levels.pop();
            continue;
        };
        let entry = entry.map_err(|fault| failed(&level.prefix, fault))?;
        let name = entry.file_name().to_bytes();
        if name == b"." || name == b".." {
            continue;
        }
        let path = [&level.prefix[..], name].concat();
        let found =
            child(level.fd.as_fd(), name).and_then(|marked| fstat(&marked).map(|stat| (marked, stat)));
        let (marked, stat) = match found {
            Ok(found) => found,
            Err(Errno::NOENT) => continue,
            Err(fault) => return Err(failed(&path, fault).into()),
        };
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory => {
                let fd = openat(&marked, ".", DIRECTORY, Mode::empty());
                let fd = fd.map_err(|fault| failed(&path, fault))?;
                let opaque = is_opaque(fd.as_fd());
                let old_name = redirect(fd.as_fd()).map_err(|fault| failed(&path, fault))?;
                let origin = match old_name.as_deref().unwrap_or(name) {
                    _ if opaque => None,
                    [b'/', absolute @ ..] => Some([absolute, b"/"].concat()),
                    relative => level.origin.as_deref().map(|above| [above, relative, b"/"].concat()),
                };
                let is_moved = level.is_moved || old_name.is_some();
                visit(&path, Seen::Here { marked: &marked, stat, opaque: opaque || old_name.is_some() })?;
                if levels.len() >= DEPTH {
                    let reason = format!("directories are nested more than {DEPTH} deep");
                    return Err(FilesError::refused(&path, reason).into());
                }
                let entries = Dir::read_from(&fd).map_err(|fault| failed(&path, fault))?;
                levels.push(Level { prefix: [&path[..], b"/"].concat(), origin, is_moved, entries, fd });
            }
            // The engine writes these anew at every start.
            _ if BOUND.iter().any(|(_, at)| at.as_bytes().strip_prefix(b"/") == Some(&path[..])) => {}
            FileType::CharacterDevice if stat.st_rdev == 0 && level.is_moved => {}
            FileType::CharacterDevice if stat.st_rdev == 0 => visit(&path, Seen::Gone)?,
            _ => visit(&path, Seen::Here { marked: &marked, stat, opaque: false })?,
        }
    }
    Ok(())
}

/// Visits what the image has in `origin` and `level` does not cover, under its new name.
fn walk_moved(
    layers: &Layers,
    origin: &[u8],
    level: &Level,
    visit: &mut Visitor<'_>,
) -> Result<(), PackError> {
    let mut directories = vec![Vec::new()];
    while let Some(below) = directories.pop() {
        let from = [origin, &below[..]].concat();
        let to = [&level.prefix[..], &below[..]].concat();
        if from.len() > MAX_MOVED_PATH {
            let reason = format!("it was renamed, and its old path is longer than {MAX_MOVED_PATH} bytes");
            return Err(FilesError::refused(&to, reason).into());
        }
        for name in layers.names(from.strip_suffix(b"/").unwrap_or(&from)) {
            if below.is_empty() && statat(&level.fd, name.as_slice(), AtFlags::SYMLINK_NOFOLLOW).is_ok() {
                continue;
            }
            let path = [&to[..], &name[..]].concat();
            let failed = |fault| FilesError::system("read", &path, fault);
            let marked = layers.find(&[&from[..], &name[..]].concat()).ok_or_else(|| failed(Errno::NOENT))?;
            let stat = fstat(&marked).map_err(failed)?;
            visit(&path, Seen::Moved { marked: &marked, stat })?;
            if FileType::from_raw_mode(stat.st_mode) == FileType::Directory {
                directories.push([&below[..], &name[..], b"/"].concat());
            }
        }
    }
    Ok(())
}

/// The old name of a renamed directory: a path from the root, or a name in the same directory.
fn redirect(directory: BorrowedFd<'_>) -> rustix::io::Result<Option<Vec<u8>>> {
    let mut value = [0_u8; 4096];
    match fgetxattr(directory, REDIRECT, &mut value) {
        Ok(length) => Ok(value.get(..length).map(<[u8]>::to_vec)),
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(None),
        Err(fault) => Err(fault),
    }
}

/// Whether the layers' directory of this name in the root still shows: it was not removed, replaced or renamed.
pub(crate) fn shows_through(upper: BorrowedFd<'_>, name: &str) -> bool {
    match openat(upper, name, DIRECTORY, Mode::empty()) {
        Ok(directory) => !is_opaque(directory.as_fd()) && redirect(directory.as_fd()) == Ok(None),
        Err(fault) => fault == Errno::NOENT,
    }
}

/// Refuses a file whose data is not here.
pub(super) fn check_data(marked: BorrowedFd<'_>, path: &[u8]) -> Result<(), FilesError> {
    match getxattr(place(marked), METACOPY, &mut [0_u8; 0]) {
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(()),
        Err(fault) if fault != Errno::RANGE => Err(FilesError::system("look at", path, fault)),
        _ => {
            let reason = "a part of it is in the image only, since this kernel's overlayfs copied no more; `ctl container \
                          export` and `ctl image import` take all of it";
            Err(FilesError::refused(path, reason))
        }
    }
}

fn is_opaque(directory: BorrowedFd<'_>) -> bool {
    let mut value = [0; 8];
    // "x" says that whiteouts inside are written as attributes, which we do not ask overlayfs for.
    matches!(fgetxattr(directory, agent_runtime::rootless::opaque_attribute(), &mut value), Ok(1) if value[0] == b'y')
}

/// The layers of a container, topmost first.
#[derive(Debug)]
pub(crate) struct Layers {
    layers: Vec<OwnedFd>,
}

impl Layers {
    pub(crate) fn open(paths: &[PathBuf]) -> Result<Self, FilesError> {
        let open = |path: &PathBuf| {
            openat(CWD, path, DIRECTORY, Mode::empty())
                .map_err(|fault| FilesError::helper(format!("open {}: {}", path.display(), fault)))
        };
        Ok(Layers { layers: paths.iter().map(open).collect::<Result<_, _>>()? })
    }

    /// Whether the image has something under a path, without a leading slash.
    pub(super) fn has(&self, path: &[u8]) -> bool {
        self.find(path).is_some()
    }

    /// Marks what the image has under a path. No link is followed.
    pub(crate) fn find(&self, path: &[u8]) -> Option<OwnedFd> {
        for layer in &self.layers {
            match look(layer.as_fd(), path) {
                Look::Here(found) => return Some(found),
                Look::Hidden => return None,
                Look::Below => {}
            }
        }
        None
    }

    /// The names the image has in a directory.
    fn names(&self, path: &[u8]) -> Vec<Vec<u8>> {
        let mut names = std::collections::BTreeSet::new();
        for layer in &self.layers {
            if let Ok(directory) = beneath(layer.as_fd(), path, OFlags::RDONLY | OFlags::DIRECTORY)
                && let Ok(entries) = Dir::read_from(&directory)
            {
                let entries = entries.filter_map(Result::ok);
                names.extend(entries.map(|entry| entry.file_name().to_bytes().to_vec()));
            }
        }
        let is_there = |name: &Vec<u8>| {
            name != b"." && name != b".." && self.has(&[path, b"/", name.as_slice()].concat())
        };
        names.into_iter().filter(is_there).collect()
    }
}

enum Look {
    Here(OwnedFd),
    /// This layer says that there is nothing, whatever is below.
    Hidden,
    Below,
}

/// What one layer says of a path.
fn look(layer: BorrowedFd<'_>, path: &[u8]) -> Look {
    let whole = beneath(layer, path, OFlags::PATH);
    match whole.and_then(|found| Ok((fstat(&found)?, found))) {
        Ok((stat, _))
            if FileType::from_raw_mode(stat.st_mode) == FileType::CharacterDevice && stat.st_rdev == 0 =>
        {
            return Look::Hidden;
        }
        Ok((_, found)) => return Look::Here(found),
        Err(_) => {}
    }
    // Not here: a parent that is opaque, no directory or a whiteout hides what is below.
    for (at, byte) in path.iter().enumerate() {
        if *byte != b'/' {
            continue;
        }
        let parent = path.get(..at).unwrap_or_default();
        match beneath(layer, parent, DIRECTORY) {
            Ok(directory) if is_opaque(directory.as_fd()) => return Look::Hidden,
            Ok(_) => {}
            Err(Errno::NOENT) => return Look::Below,
            Err(_) => return Look::Hidden,
        }
    }
    Look::Below
}

fn beneath(layer: BorrowedFd<'_>, path: &[u8], flags: OFlags) -> rustix::io::Result<OwnedFd> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_MAGICLINKS;
    openat2(layer, path, flags | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty(), resolve)
}

/// All changes, in the order of their paths.
pub(crate) fn list(upper: &Path, layers: &Layers) -> Result<Vec<Change>, FilesError> {
    let mut changes = BTreeMap::new();
    let mut add = |path: &[u8], kind| {
        changes.insert([b"/", path].concat(), kind);
    };
    let walked = walk(upper, layers, &mut |path, seen| {
        let known = layers.has(path);
        match seen {
            Seen::Gone if known => add(path, ChangeKind::Deleted),
            Seen::Gone => {}
            _ if !known => add(path, ChangeKind::Added),
            Seen::Here { opaque: true, .. } => {
                add(path, ChangeKind::Changed);
                // Those that are there again are visited later, and count as changed then.
                for name in layers.names(path) {
                    add(&[path, b"/", &name].concat(), ChangeKind::Deleted);
                }
            }
            Seen::Here { .. } | Seen::Moved { .. } => add(path, ChangeKind::Changed),
        }
        Ok(())
    });
    match walked {
        Ok(()) => Ok(changes.into_iter().map(|(path, kind)| Change { path, kind }).collect()),
        Err(PackError::Files(fault)) => Err(fault),
        Err(fault @ PackError::Sink(_)) => Err(FilesError::helper(fault)),
    }
}
