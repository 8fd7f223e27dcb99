//! Remembers which disk or share each host path of a stack was on, so that no task starts on the empty mount point when that
//! is not mounted. Only the mount counts: a folder that is merely empty stops nothing.
//!
//! The check reads the kernel's mount table and never touches the path, which may be on a share that hangs.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_base::problems;
use container_spec::mount::{Kind, Mount, Storage, is_network_type};
use data_gate::volumes::WantedData;
use parking_lot::Mutex;

const FILE_NAME: &str = "mount-points";
const MOUNT_TABLE: &str = "/proc/self/mounts";
/// Further paths are not remembered.
const MAX_PATHS: usize = 10_000;
/// These file systems lose their content at each boot, so their absence loses nothing.
const VOLATILE_TYPES: [&str; 2] = ["tmpfs", "ramfs"];

/// The file system that a path was on is not mounted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("path {} was on a disk or share at {}, which is not mounted", path.display(), mount_point.display())]
pub struct Unmounted {
    path: PathBuf,
    mount_point: PathBuf,
}

/// The mount point of each host path that a stack's task has used. Paths on the root file system are left out.
#[derive(Debug, Clone)]
pub struct MountPoints {
    file: PathBuf,
    by_path: Arc<Mutex<BTreeMap<PathBuf, PathBuf>>>,
    /// Held while the file is written.
    writing: Arc<Mutex<()>>,
}

impl MountPoints {
    pub(crate) fn load(data_dir: &Path) -> Self {
        let file = data_dir.join(FILE_NAME);
        let by_path = read(&file).unwrap_or_else(|error| {
            let effect =
                format!("tasks may start on disks that are not mounted: cannot read {}", file.display());
            problems::failed(FILE_NAME, &effect, &error);
            BTreeMap::new()
        });
        Self { file, by_path: Arc::new(Mutex::new(by_path)), writing: Arc::default() }
    }

    /// Checks that the file systems which these mounts were on are there. `ctl status` shows a failure, with the way on.
    pub fn check(&self, mounts: &[Mount], node_name: &str) -> Result<(), Unmounted> {
        let known = self.known(mounts);
        if known.is_empty() {
            return Ok(());
        }
        let Ok(table) = MountTable::read() else { return Ok(()) };

        for (path, mount_point) in known {
            let wanted = WantedData { has_existed: false, has_lost_its_mount: table.lacks(&mount_point) };
            if data_gate::volumes::create_empty(wanted).is_some() {
                problems::clear(&subject(&path));
                continue;
            }

            let unmounted = Unmounted { path, mount_point };
            let advice = format!(
                "{unmounted}, so its tasks wait; mount it, or go on with whatever is at that path now: ctl volume adopt \
                 --node {node_name} {}",
                unmounted.path.display()
            );
            problems::incident(&subject(&unmounted.path), advice);
            return Err(unmounted);
        }
        Ok(())
    }

    /// Whether one of these mounts is, or may be, on a network file system that the host has mounted.
    pub(crate) fn has_share(&self, mounts: &[Mount]) -> bool {
        let Ok(table) = MountTable::read() else { return true };
        // A path that leads to its share by a link is known by its mount point.
        let known = self.known(mounts);

        let mut paths = host_paths(mounts).chain(known.iter().map(|(_, mount_point)| mount_point.as_path()));
        paths.any(|path| table.is_share(path))
    }

    fn known(&self, mounts: &[Mount]) -> Vec<(PathBuf, PathBuf)> {
        let by_path = self.by_path.lock();
        let known = host_paths(mounts).filter_map(|path| by_path.get_key_value(path));
        known.map(|(path, mount_point)| (path.clone(), mount_point.clone())).collect()
    }

    /// Notes where the paths of a task are, before it can write to them. A full disk does not keep the task from starting.
    pub async fn remember(&self, mounts: &[Mount]) {
        let paths: Vec<PathBuf> = host_paths(mounts).map(Path::to_owned).collect();
        if paths.is_empty() {
            return;
        }

        let this = self.clone();
        let noted = tokio::task::spawn_blocking(move || this.note(&paths)).await;
        let noted = noted.map_err(io::Error::other).flatten();
        problems::track(FILE_NAME, "cannot record which disks the paths of tasks are on", &noted);
    }

    fn note(&self, paths: &[PathBuf]) -> io::Result<()> {
        // First, because looking at a path makes an automounter mount it.
        let real_paths: Vec<PathBuf> = paths.iter().map(|path| resolve(path)).collect();
        let table = MountTable::read()?;

        let mut has_changed = false;
        for (path, real_path) in paths.iter().zip(real_paths) {
            has_changed |= update(&mut self.by_path.lock(), &table, path, &real_path);
        }
        if has_changed { self.save() } else { Ok(()) }
    }

    /// Lets tasks start on whatever is at `path` now, and at the other paths of the same disk. Answers whether it was known.
    pub(crate) async fn forget(&self, path: &Path) -> io::Result<bool> {
        {
            let mut by_path = self.by_path.lock();
            let Some(mount_point) = by_path.get(path).cloned() else { return Ok(false) };
            for (forgotten, _) in by_path.extract_if(.., |_, other| *other == mount_point) {
                problems::clear(&subject(&forgotten));
            }
        }

        let this = self.clone();
        tokio::task::spawn_blocking(move || this.save()).await.map_err(io::Error::other)??;
        Ok(true)
    }

    fn save(&self) -> io::Result<()> {
        let _writing = self.writing.lock();
        let content = serde_json::to_vec(&*self.by_path.lock())?;
        disk::replace_file(&self.file, &content)
    }
}

fn read(file: &Path) -> io::Result<BTreeMap<PathBuf, PathBuf>> {
    match std::fs::read(file) {
        Ok(content) => Ok(serde_json::from_slice(&content)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
        Err(error) => Err(error),
    }
}

fn subject(path: &Path) -> String {
    format!("path {}", path.display())
}

/// The paths of the host that may hold data: bind mounts, and volumes that are a folder by `device` and `o: bind`.
fn host_paths(mounts: &[Mount]) -> impl Iterator<Item = &Path> {
    mounts.iter().filter(|mount| mount.storage() == Storage::Local).filter_map(|mount| {
        if mount.kind == Kind::Bind {
            return Some(Path::new(&mount.source));
        }
        let options = &mount.volume.options;
        let is_folder = options.get("o")?.split(',').any(|option| option == "bind" || option == "rbind");
        if is_folder { options.get("device").map(Path::new) } else { None }
    })
}

/// A path without links. For one that is yet to be created, the nearest folder above it.
fn resolve(path: &Path) -> PathBuf {
    path.ancestors().find_map(|existing| existing.canonicalize().ok()).unwrap_or_default()
}

/// Records the mount point of one path, and answers whether that was news.
fn update(
    by_path: &mut BTreeMap<PathBuf, PathBuf>,
    table: &MountTable,
    path: &Path,
    real_path: &Path,
) -> bool {
    let known = by_path.get(path);
    // Only a user makes the node forget a disk that is missing.
    if known.is_some_and(|known| table.lacks(known)) {
        return false;
    }

    match table.disk_of(real_path) {
        None => by_path.remove(path).is_some(),
        Some(now) if known.is_some_and(|known| known == now) => false,
        Some(_) if known.is_none() && by_path.len() >= MAX_PATHS => false,
        Some(now) => {
            by_path.insert(path.to_owned(), now.to_owned());
            true
        }
    }
}

/// The type of the topmost file system at each mount point, which is written as the kernel escapes it.
struct MountTable(BTreeMap<String, String>);

impl MountTable {
    fn read() -> io::Result<Self> {
        Ok(Self::parse(&String::from_utf8_lossy(&std::fs::read(MOUNT_TABLE)?)))
    }

    fn parse(text: &str) -> Self {
        let mut types = BTreeMap::new();
        for line in text.lines() {
            let mut fields = line.split(' ').skip(1);
            if let (Some(mount_point), Some(kind)) = (fields.next(), fields.next()) {
                types.insert(mount_point.to_owned(), kind.to_owned());
            }
        }
        Self(types)
    }

    /// The innermost mount point at or above a path, with its file system's type.
    fn mount_of<'a>(&self, path: &'a Path) -> Option<(&'a Path, &str)> {
        path.ancestors().find_map(|folder| {
            let text = folder.to_str()?.replace('\\', "\\134");
            let escaped = text.replace(' ', "\\040").replace('\t', "\\011").replace('\n', "\\012");
            Some((folder, self.0.get(&escaped)?.as_str()))
        })
    }

    /// The mount point of the disk or share that a path is on, unless that is the root file system.
    fn disk_of<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        let (mount_point, kind) = self.mount_of(path)?;
        if mount_point == Path::new("/") || VOLATILE_TYPES.contains(&kind) {
            return None;
        }
        Some(mount_point)
    }

    fn is_share(&self, path: &Path) -> bool {
        self.mount_of(path).is_some_and(|(_, kind)| kind == "autofs" || is_network_type(kind))
    }

    /// Whether nothing is mounted at a mount point, and no automounter will mount it when a task looks there.
    fn lacks(&self, mount_point: &Path) -> bool {
        self.mount_of(mount_point).is_none_or(|(found, kind)| found != mount_point && kind != "autofs")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "/dev/vda / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n";

    fn table(more: &str) -> MountTable {
        MountTable::parse(&format!("{ROOT}{more}"))
    }

    #[test]
    fn a_path_is_on_a_share_by_its_innermost_mount() {
        let table = table("nas:/a /mnt/nas nfs4 rw 0 0\n/dev/vdb /mnt/nas/own ext4 rw 0 0\n");

        assert!(table.is_share(Path::new("/mnt/nas/db")));
        assert!(!table.is_share(Path::new("/mnt/nas/own/db")));
        assert!(!table.is_share(Path::new("/srv/db")));
    }

    fn noted(by_path: &mut BTreeMap<PathBuf, PathBuf>, table: &MountTable, path: &str) -> Option<String> {
        update(by_path, table, Path::new(path), Path::new(path));
        by_path.get(Path::new(path)).map(|mount_point| mount_point.display().to_string())
    }

    #[test]
    fn a_path_belongs_to_the_innermost_disk_above_it() {
        let table = table("/dev/vdb /mnt ext4 rw 0 0\nnas:/ /mnt/my\\040data nfs4 rw 0 0\n");
        let by_path = &mut BTreeMap::new();

        assert_eq!(noted(by_path, &table, "/mnt/my data/db").as_deref(), Some("/mnt/my data"));
        assert_eq!(noted(by_path, &table, "/mnt/my database").as_deref(), Some("/mnt"));
        assert_eq!(noted(by_path, &table, "/srv/db"), None);
        assert_eq!(noted(by_path, &table, "/tmp/cache"), None);
    }

    #[test]
    fn a_disk_that_is_missing_stays_remembered() {
        let by_path = &mut BTreeMap::new();
        noted(by_path, &table("/dev/vdb /mnt/data ext4 rw 0 0\n"), "/mnt/data/db");

        assert!(table("").lacks(Path::new("/mnt/data")));
        assert_eq!(noted(by_path, &table(""), "/mnt/data/db").as_deref(), Some("/mnt/data"));
    }

    #[test]
    fn a_share_that_is_mounted_on_demand_is_not_missing() {
        assert!(!table("auto.net /net autofs rw 0 0\n").lacks(Path::new("/net/nas")));
        assert!(!table("systemd-1 /mnt/nas autofs rw 0 0\n").lacks(Path::new("/mnt/nas")));
    }

    #[test]
    fn a_volume_that_is_a_folder_of_the_host_counts_and_the_hosts_own_paths_do_not() {
        let bind = |source: &str| Mount { kind: Kind::Bind, source: source.to_owned(), ..Mount::default() };
        let mut folder = Mount { kind: Kind::Volume, source: "db".to_owned(), ..Mount::default() };
        for (key, value) in [("type", "none"), ("o", "rw,bind"), ("device", "/mnt/db")] {
            folder.volume.options.insert(key.to_owned(), value.to_owned());
        }

        let mounts = [bind("/mnt/media"), bind("/etc/localtime"), folder, Mount::default()];
        assert_eq!(host_paths(&mounts).collect::<Vec<_>>(), ["/mnt/media", "/mnt/db"].map(Path::new));
    }
}
