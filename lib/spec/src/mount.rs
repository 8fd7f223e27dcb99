//! What a caller wants mounted into a container, as plain data, and the rules it must keep.
//!
//! `mount/long.rs` reads `--mount`, `mount/short.rs` reads `--volume` and `--tmpfs`. The engine opens the sources.

use std::collections::BTreeMap;
use std::path::{Component, Path};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{Invalid, ParseError};

pub mod backing;
pub mod backup;
pub mod cluster;
mod data;
pub mod lineage;
pub mod long;
pub mod short;

pub use data::{Storage, is_network_type, looks_like_file};

/// The most mounts a container can be given.
pub const MAX_MOUNTS: usize = 100;

/// One thing mounted into a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mount {
    /// What is mounted.
    pub kind: Kind,
    /// A path of the host, a volume's name (empty: an anonymous volume), an image's name; nothing for a tmpfs.
    pub source: String,
    /// Absolute path in the container.
    pub target: String,
    /// Without write access, mounts below it included.
    pub read_only: bool,
    /// A path inside the volume or image that is mounted instead of all of it.
    pub subpath: String,
    /// For binds.
    pub bind: Bind,
    /// For volumes.
    pub volume: VolumeOptions,
    /// For a tmpfs.
    pub tmpfs: Tmpfs,
    /// The volume was made for this container and goes with it. Set by the engine.
    pub anonymous: bool,
}

/// What is mounted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A file or directory of the host.
    Bind,
    /// A volume of the engine.
    #[default]
    Volume,
    /// A file system in memory, empty at each start.
    Tmpfs,
    /// The content of an image, without write access.
    Image,
}

impl Kind {
    /// As `--mount type=` has it.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Bind => "bind",
            Kind::Volume => "volume",
            Kind::Tmpfs => "tmpfs",
            Kind::Image => "image",
        }
    }
}

impl FromStr for Kind {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let known =
            [Kind::Bind, Kind::Volume, Kind::Tmpfs, Kind::Image].into_iter().find(|kind| kind.name() == text);
        known.ok_or_else(|| {
            format!("mount type {text:?} is not supported; use bind, volume, tmpfs or image").into()
        })
    }
}

/// What only binds have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Bind {
    /// How mounts made later show; `None` is not at all.
    pub propagation: Option<Spread>,
    /// Leaves out the mounts below the source.
    pub non_recursive: bool,
    /// Read-only does not reach the mounts below the source.
    pub read_only_non_recursive: bool,
    /// Makes a directory of a source that does not exist.
    pub create_source: bool,
    /// Programs on it give no other user's rights.
    pub no_suid: bool,
    /// Nothing on it can be executed.
    pub no_exec: bool,
}

/// Mount propagation other than private.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Spread {
    /// The container sees what the host mounts there later.
    Slave,
    /// And the host what the container mounts.
    Shared,
}

impl Spread {
    /// Reads a propagation mode; `None` is private. Every mode is recursive.
    pub fn parse(text: &str) -> Result<Option<Self>, ParseError> {
        match text {
            "" | "private" | "rprivate" => Ok(None),
            "slave" | "rslave" => Ok(Some(Self::Slave)),
            "shared" | "rshared" => Ok(Some(Self::Shared)),
            other => {
                Err(format!("invalid propagation mode {other:?}; use rprivate, rslave or rshared").into())
            }
        }
    }

    /// As `bind-propagation=` has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Slave => "rslave",
            Self::Shared => "rshared",
        }
    }
}

/// What only volumes have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeOptions {
    /// Does not fill a new volume with what the image has at the target.
    pub no_copy: bool,
    /// Labels of a volume that this makes.
    pub labels: BTreeMap<String, String>,
    /// Driver of a volume that this makes; `local` (or empty), [`cluster::DRIVER`] or a plugin.
    pub driver: String,
    /// Options of that driver.
    pub options: BTreeMap<String, String>,
    /// Of a stack's volume: each node has its own, so tasks may run anywhere.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub per_node: bool,
    /// The volume must exist, and is never created.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub external: bool,
}

/// What only a tmpfs has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tmpfs {
    /// How much it holds, in bytes; half of the memory when `None`.
    pub size_bytes: Option<u64>,
    /// The mode of its root; 1777 when `None`.
    pub mode: Option<u32>,
    /// Further options: `noexec`, `size=64m`, `uid=101`, ...
    pub options: Vec<String>,
}

impl Mount {
    /// Whether the mount shows this volume.
    pub fn is_of_volume(&self, name: &str) -> bool {
        self.kind == Kind::Volume && self.source == name
    }

    /// The names of the target, from the root on.
    pub fn depth(&self) -> usize {
        self.target.split('/').filter(|name| !name.is_empty()).count()
    }

    /// Checks what can be told without the host, and cleans the target.
    pub fn check(&mut self) -> Result<(), Invalid> {
        self.target = clean_target(&self.target)?;
        let of = |rule: String| Err(Invalid::new("mount", rule));
        let target = &self.target;
        let has_nul = |text: &str| text.contains('\0');
        if has_nul(&self.source) || has_nul(&self.subpath) {
            return of(format!("{target}: a NUL byte cannot be part of a path"));
        }
        match self.kind {
            Kind::Bind if crate::windows::is_absolute(&self.source) => {
                return of(format!(
                    "{target}: {} is a path of Windows, and containers run on a Linux host; give a path of that host \
                     (in WSL, C: is /mnt/c), or mount a volume and fill it with `ctl cp`",
                    self.source
                ));
            }
            Kind::Bind if !self.source.starts_with('/') => {
                return of(format!(
                    "{target}: the source {:?} of a bind must be an absolute path",
                    self.source
                ));
            }
            Kind::Bind if !self.subpath.is_empty() => {
                return of(format!("{target}: a bind has no subpath, name the whole path as its source"));
            }
            Kind::Volume if !self.source.is_empty() => check_volume_name(&self.source)?,
            Kind::Volume if !self.subpath.is_empty() => {
                return of(format!("{target}: must not set Subpath when using anonymous volumes"));
            }
            Kind::Image if self.source.is_empty() => {
                return of(format!("{target}: an image mount needs source=IMAGE"));
            }
            Kind::Tmpfs if !self.source.is_empty() || !self.subpath.is_empty() => {
                return of(format!("{target}: a tmpfs has no source"));
            }
            _ => {}
        }
        self.check_driver().or_else(|rule| of(format!("{target}: {rule}")))?;
        check_subpath(&self.subpath)?;
        self.tmpfs.options.iter().try_for_each(|option| check_tmpfs_option(option))
    }

    /// Whether it asks for a volume of the driver `cluster`.
    pub fn is_of_cluster(&self) -> bool {
        self.kind == Kind::Volume && self.volume.driver == cluster::DRIVER
    }

    /// The volume plugin that it asks for.
    pub fn plugin(&self) -> Option<&str> {
        Some(self.volume.driver.as_str()).filter(|driver| !["", "local", cluster::DRIVER].contains(driver))
    }

    fn check_driver(&self) -> Result<(), ParseError> {
        if self.plugin().is_some_and(|plugin| plugin.len() > 255 || plugin.contains(char::is_control)) {
            return Err("the name of a volume driver is one line of at most 255 bytes".into());
        }
        if !self.is_of_cluster() {
            return Ok(());
        }
        if self.source.is_empty() || self.volume.per_node {
            return Err("a volume of the driver cluster needs a name, and cannot be per node".into());
        }
        cluster::Options::parse(&self.volume.options).map(drop)
    }
}

/// Whether a volume may have this name.
pub fn is_volume_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let begins_well = name.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric());
    begins_well && name.len() <= 200 && name.bytes().all(is_plain)
}

fn check_volume_name(name: &str) -> Result<(), Invalid> {
    if is_volume_name(name) {
        return Ok(());
    }
    let name: String = name.chars().take(80).collect();
    let rule = format!(
        "volume name {name:?} is not allowed: use 1 to 200 letters, digits, '_', '.' and '-', beginning with a letter or \
         digit; to bind a directory of the host, give its absolute path"
    );
    Err(Invalid::new("mount", rule))
}

/// Resolves a path that begins with `.` or `..` against `directory`, by its text alone.
fn absolute(path: &str, directory: &Path) -> String {
    if !path.starts_with('.') {
        return path.to_owned();
    }
    let mut whole = directory.to_path_buf();
    for part in Path::new(path).components() {
        match part {
            Component::ParentDir => {
                whole.pop();
            }
            Component::Normal(name) => whole.push(name),
            _ => {}
        }
    }
    whole.display().to_string()
}

/// The target without needless parts; `..` is resolved by the text, as Docker does.
fn clean_target(target: &str) -> Result<String, Invalid> {
    let of = |rule: String| Invalid::new("mount target", rule);
    if !target.starts_with('/') || target.contains('\0') || target.len() > 4000 {
        return Err(of(format!("{target:?} is not an absolute path")));
    }
    let mut names: Vec<&str> = Vec::new();
    for name in target.split('/') {
        match name {
            "" | "." => {}
            ".." => {
                names.pop();
            }
            name => names.push(name),
        }
    }
    match names.as_slice() {
        [] => Err(of("the destination can't be '/'".to_owned())),
        ["proc", ..] | ["dev"] => Err(of(format!(
            "/{}: the kernel's own view of a container is mounted there; choose another target",
            names.join("/")
        ))),
        _ => Ok(format!("/{}", names.join("/"))),
    }
}

fn check_subpath(subpath: &str) -> Result<(), Invalid> {
    if subpath.starts_with('/') || subpath.split('/').any(|name| name == "..") {
        let rule = format!("{subpath:?} must be a relative path inside the volume or image, without '..'");
        return Err(Invalid::new("mount subpath", rule));
    }
    Ok(())
}

/// Options of a tmpfs that a container may choose.
fn check_tmpfs_option(option: &str) -> Result<(), Invalid> {
    let flags = [
        "rw",
        "ro",
        "suid",
        "nosuid",
        "nodev",
        "exec",
        "noexec",
        "noatime",
        "nodiratime",
        "relatime",
        "defaults",
    ];
    let number = |value: &str, units: &[char]| {
        let digits = value.strip_suffix(units).unwrap_or(value);
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
    };
    let known = match option.split_once('=') {
        Some(("size", value)) => number(value, &['k', 'K', 'm', 'M', 'g', 'G', '%']),
        Some(("nr_inodes" | "nr_blocks", value)) => number(value, &['k', 'K', 'm', 'M', 'g', 'G']),
        Some(("mode", value)) => number(value, &[]) && !value.contains(['8', '9']),
        Some(("uid" | "gid", value)) => number(value, &[]),
        Some(("mpol", value)) => !value.is_empty() && !value.contains('\0'),
        Some(_) => false,
        None => flags.contains(&option),
    };
    let rule =
        || format!("{option:?} is not supported; use for example size=64m, mode=1770, uid=101 and noexec");
    if known { Ok(()) } else { Err(Invalid::new("tmpfs option", rule())) }
}

/// Checks the mounts a caller asks for: each by itself, and that no two have one target.
pub fn check(mounts: &mut [Mount]) -> Result<(), Invalid> {
    if mounts.len() > MAX_MOUNTS {
        return Err(Invalid::new(
            "mounts",
            format!("{} mounts are too many; the maximum is {MAX_MOUNTS}", mounts.len()),
        ));
    }
    mounts.iter_mut().try_for_each(Mount::check)?;
    for (index, mount) in mounts.iter().enumerate() {
        if mounts[..index].iter().any(|other| other.target == mount.target) {
            return Err(Invalid::new("mounts", format!("Duplicate mount point: {}", mount.target)));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(kind: Kind, source: &str, target: &str) -> Mount {
        Mount { kind, source: source.into(), target: target.into(), ..Mount::default() }
    }

    fn checked(mut mount: Mount) -> Result<String, ParseError> {
        mount.check().map(|()| mount.target).map_err(|error| error.to_string()).map_err(Into::into)
    }

    #[test]
    fn targets_are_cleaned_and_kept_off_the_kernels_views() {
        assert_eq!(checked(mount(Kind::Bind, "/a", "/x//y/./../z/")).unwrap(), "/x/z");
        for target in ["", "x", "/", "/..", "/x/..", "/proc", "/proc/self", "/dev", "/a\0b"] {
            assert!(checked(mount(Kind::Bind, "/a", target)).is_err(), "{target:?}");
        }
        assert!(checked(mount(Kind::Tmpfs, "", "/dev/shm")).is_ok());
    }

    #[test]
    fn what_a_kind_does_not_have_is_refused() {
        assert!(checked(mount(Kind::Bind, "relative", "/x")).is_err());
        assert!(checked(mount(Kind::Volume, "../etc", "/x")).is_err());
        assert!(checked(mount(Kind::Image, "", "/x")).is_err());
        assert!(checked(mount(Kind::Tmpfs, "/a", "/x")).is_err());
        for subpath in ["/etc", "..", "a/../../b"] {
            let bad = Mount { subpath: subpath.into(), ..mount(Kind::Volume, "vol", "/x") };
            assert!(checked(bad).is_err(), "{subpath}");
        }
        let driver = VolumeOptions { driver: cluster::DRIVER.into(), ..VolumeOptions::default() };
        let anonymous = Mount { volume: driver, ..mount(Kind::Volume, "", "/x") };
        assert!(checked(anonymous).unwrap_err().to_string().contains("needs a name"));
    }

    #[test]
    fn two_mounts_on_one_target_and_too_many_are_refused() {
        let twice = &mut [mount(Kind::Bind, "/a", "/x"), mount(Kind::Tmpfs, "", "/x/")];
        assert!(check(twice).unwrap_err().to_string().contains("Duplicate mount point: /x"));
        let mut many: Vec<Mount> =
            (0..=MAX_MOUNTS).map(|n| mount(Kind::Tmpfs, "", &format!("/x{n}"))).collect();
        assert!(check(&mut many).is_err());
    }

    #[test]
    fn relative_paths_are_those_of_the_command() {
        let at = Path::new("/home/me/project");
        assert_eq!(absolute("./src", at), "/home/me/project/src");
        assert_eq!(absolute(".", at), "/home/me/project");
        assert_eq!(absolute("../other", at), "/home/me/other");
        assert_eq!(absolute("/srv", at), "/srv");
    }

    #[test]
    fn a_tmpfs_takes_only_its_own_options() {
        for good in ["noexec", "size=64m", "mode=1770", "uid=101"] {
            assert!(check_tmpfs_option(good).is_ok(), "{good}");
        }
        for bad in ["size=", "size=much", "mode=9", "uid=root", "lowerdir=/", "x", "idmap"] {
            assert!(check_tmpfs_option(bad).is_err(), "{bad}");
        }
    }
}
