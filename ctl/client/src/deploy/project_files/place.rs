//! Where the cluster keeps a path of the project, and what such a path and its volume are called.

use std::path::{Component, Path, PathBuf};

use container_spec::windows::slashed;

pub(super) use container_spec::task::PROJECT_PATH_LABEL as PATH_LABEL;

pub(super) use container_spec::mount::looks_like_file;

/// Where the content of a path is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    /// A path of a node.
    Host(PathBuf),
    /// A part of a volume. One without a name is made for each task.
    Volume { name: String, subpath: PathBuf },
}

impl Place {
    /// The place of a volume's content: its root, or its only entry if `path` is a file.
    pub(super) fn volume(name: String, path: &Path) -> Self {
        let is_file = path.metadata().map_or_else(|_| looks_like_file(path), |found| found.is_file());
        Self::Volume { name, subpath: path.file_name().filter(|_| is_file).unwrap_or_default().into() }
    }

    pub(super) fn join(&self, below: &Path) -> Self {
        let join = |path: &Path| path.components().chain(below.components()).collect();
        match self {
            Self::Host(path) => Self::Host(join(path)),
            Self::Volume { name, subpath } => Self::Volume { name: name.clone(), subpath: join(subpath) },
        }
    }

    pub(super) fn contains(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Host(outer), Self::Host(inner)) => inner.starts_with(outer),
            (Self::Volume { name, subpath }, Self::Volume { name: other, subpath: inner }) => {
                name == other && inner.starts_with(subpath)
            }
            _ => false,
        }
    }

    pub(super) fn volume_name(&self) -> Option<&str> {
        if let Self::Volume { name, .. } = self { Some(name) } else { None }
    }
}

/// A path of the project that services write, and its place. All that is below it is there too.
#[derive(Debug, Clone)]
pub(super) struct Data {
    pub(super) path: PathBuf,
    pub(super) place: Place,
    /// An earlier deploy chose the place.
    pub(super) is_kept: bool,
}

/// The innermost of `all` that holds `path`, and the place of `path` in it.
pub(super) fn locate<'a>(all: &'a [Data], path: &Path) -> Option<(&'a Data, Place)> {
    let holding = all.iter().filter_map(|data| Some((data, below(&data.path, path)?)));
    let (data, rest) = holding.min_by_key(|(_, rest)| rest.components().count())?;
    Some((data, data.place.join(rest)))
}

/// The way from `outer` down to `inner`, unless a symbolic link on it leads elsewhere.
pub(super) fn below<'a>(outer: &Path, inner: &'a Path) -> Option<&'a Path> {
    let rest = inner.strip_prefix(outer).ok()?;
    (!inner.ancestors().take(rest.components().count()).any(Path::is_symlink)).then_some(rest)
}

/// `path` as the Compose file would write it: `./data`, `../common`.
pub(super) fn relative(directory: &Path, path: &Path) -> String {
    let common = directory.components().zip(path.components()).take_while(|(a, b)| a == b).count();
    let up = directory.components().skip(common).map(|_| Component::ParentDir);
    let start = path.starts_with(directory).then_some(Component::CurDir);
    slashed(
        &start
            .into_iter()
            .chain(up.filter(|_| common > 0))
            .chain(path.components().skip(common))
            .collect::<PathBuf>(),
    )
}

/// The reverse of [`relative`].
pub(super) fn absolute(directory: &Path, relative: &str) -> PathBuf {
    let mut path = directory.to_owned();
    for part in Path::new(relative).components() {
        match part {
            Component::ParentDir => _ = path.pop(),
            Component::Normal(name) => path.push(name),
            // Another drive of Windows.
            Component::Prefix(_) => return relative.into(),
            _ => {}
        }
    }
    path
}

/// `shop_data-5c0ffee5` for `./data`. Volumes are found again by this name, so it must never change.
pub(in crate::deploy) fn name(stack: &str, relative: &str) -> String {
    // With the digest and ".tar.gz" it fits the 64 characters of a secret's name.
    const MAX_PREFIX: usize = 48;
    let words =
        relative.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let words = words.collect::<Vec<_>>().join("-");
    let prefix = format!("{stack}_{}", if words.is_empty() { "project" } else { &words });
    let fnv1a = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    let digest = format!("{stack}:{relative}").bytes().fold(0x811c_9dc5, fnv1a);
    format!("{prefix:.MAX_PREFIX$}-{digest:08x}")
}

/// The name on disk of a part of `path` below `directory` that is written in another case. Windows and macOS find such a
/// path, and Linux would not.
pub(super) fn other_case(directory: &Path, path: &Path) -> Option<String> {
    path.ancestors().take_while(|part| *part != directory).find_map(|part| {
        let written = part.file_name()?.to_str()?;
        let entries = part.parent()?.read_dir().ok()?.flatten();
        let mut names: Vec<String> =
            entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.retain(|name| name.to_lowercase() == written.to_lowercase());
        names.iter().all(|name| name != written).then(|| names.pop()).flatten()
    })
}

pub(super) fn is_missing(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}
