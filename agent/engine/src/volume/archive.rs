//! Fills a volume from a tar.gz, and again from a later one. Once a container has changed it, `merge.rs` decides file by file.
//!
//! A manifest beside the volume lists what was put there. Before the volume is touched, the manifest is extended by what
//! is about to arrive, so a fill that a crash interrupted is told from a container's changes and is finished by the next
//! one. Directories and unchanged files stay in place, because running containers may have them mounted or open.

pub(super) mod merge;
mod tree;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::Seek;
use std::io::{self, BufReader, Read};
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use container_spec::task::{MAX_FOLDER_BYTES as MAX_BYTES, MAX_FOLDER_ENTRIES};
use flate2::read::GzDecoder;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use self::tree::Entry;
use super::{VolumeError, Volumes, blocking, directory, host, limit, options};
use crate::image::{self, Limits};

const MANIFEST: &str = "archive.json";

/// A tar.gz with files of a project.
#[derive(Debug)]
pub enum Archive {
    /// One that the controller has sent.
    Bytes(Vec<u8>),
    /// A large one.
    File {
        /// Its SHA-256, hexadecimal.
        digest: String,
        /// Its content.
        file: File,
    },
}

impl Archive {
    fn digest(&self) -> String {
        match self {
            Self::Bytes(bytes) => hex::encode(Sha256::digest(bytes)),
            Self::File { digest, .. } => digest.clone(),
        }
    }

    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        match self {
            Self::Bytes(bytes) => Ok(Box::new(bytes.as_slice())),
            Self::File { file, .. } => {
                let mut file = file;
                file.rewind()?;
                Ok(Box::new(file))
            }
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Manifest {
    /// Of the archive that the volume was filled from; `None` before that, and while a fill is under way.
    digest: Option<String>,
    /// What was put there.
    entries: BTreeSet<Entry>,
    /// Where containers mount something else. The runtime creates these paths, which is no change.
    mount_points: BTreeSet<PathBuf>,
    /// It holds something that no archive brought, so later ones are merged into it.
    is_changed: bool,
    /// The project had no files for it, so `entries` is complete although it is empty.
    began_empty: bool,
}

impl Manifest {
    fn is_mount_point(&self, entry: &Entry) -> bool {
        entry.size == 0 && self.mount_points.iter().any(|point| point.starts_with(entry.path()))
    }

    /// What the volume holds, unless a container has changed it. Stops at the first difference.
    fn unchanged_entries(&self, data: &File) -> io::Result<Option<BTreeSet<Entry>>> {
        if self.is_changed {
            return Ok(None);
        }
        let is_unfinished = self.digest.is_none();
        let mut found = BTreeSet::new();
        let is_unchanged = tree::walk(data, &mut |mut entry| {
            let known: Vec<&Entry> = entry.versions_in(&self.entries).collect();
            if known.iter().any(|known| known.size == entry.size) {
                entry.read_digest(data)?;
            }
            // A directory gets its owner and its mode in two steps.
            let is_half_done =
                is_unfinished && entry.is_directory() && (entry.is_root() || !known.is_empty());
            if is_half_done || known.contains(&&entry) {
                found.insert(entry);
                return Ok(true);
            }
            Ok(known.is_empty() && self.is_mount_point(&entry))
        })?;
        let is_complete = is_unfinished || found.len() == self.entries.len();
        Ok((is_unchanged && is_complete).then_some(found))
    }
}

/// One fill of one volume.
struct Fill {
    /// The directory that holds the volume's `data`.
    directory: PathBuf,
    name: String,
    /// Bytes and project of the volume's quota.
    quota: Option<(u64, u32)>,
    /// The volume is used again after a power cut.
    is_durable: bool,
}

impl Volumes {
    /// Makes `archive` the content of the volume, or merges it into what containers have made of that. It has `subpath` afterwards.
    pub(crate) async fn fill_from_archive(
        &self,
        name: &str,
        archive: Archive,
        subpath: PathBuf,
        mount_points: Vec<PathBuf>,
    ) -> Result<(), VolumeError> {
        self.with_fill(name, move |fill, staging| {
            fill.run(&archive, mount_points, staging)?;
            directory::delete(staging).map_err(io::Error::other)?;
            fill.add_missing(&archive, &subpath, staging)
        })
        .await
    }

    /// Notes that no archive has brought anything to the volume, unless one has.
    pub(crate) async fn expect_archive(&self, name: &str) -> Result<(), VolumeError> {
        self.with_fill(name, |fill, _| match fill.directory.join(MANIFEST).try_exists()? {
            true => Ok(()),
            false => fill.write_manifest(&Manifest { began_empty: true, ..Manifest::default() }),
        })
        .await
    }

    /// See [`Fill::compare`].
    pub(crate) async fn compare_archive(
        &self,
        name: &str,
        files: BTreeMap<String, u64>,
    ) -> Result<merge::Comparison, VolumeError> {
        self.with_fill(name, move |fill, _| fill.compare(&files)).await
    }

    /// See [`Fill::update`].
    pub(crate) async fn update_from_archive(
        &self,
        name: &str,
        subpath: PathBuf,
        changed: Archive,
        deleted: Vec<String>,
    ) -> Result<(), VolumeError> {
        self.with_fill(name, move |fill, staging| fill.update(&subpath, &changed, &deleted, staging)).await
    }

    /// Gives `work` the volume alone, and a path for a staging directory.
    async fn with_fill<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&Fill, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, VolumeError> {
        let entry = self.entry(name)?;
        let _work = entry.work.lock().await;
        let record = entry.usable().ok_or_else(|| VolumeError::NotFound(name.to_owned()))?;
        let options = options::parse(name, &record.options)?;
        if options.is_elsewhere() {
            let rule =
                "a volume with the options type and device cannot be filled from an archive".to_owned();
            return Err(VolumeError::Option { name: name.to_owned(), rule });
        }
        let fill = Fill {
            directory: self.of(name),
            name: name.to_owned(),
            quota: options.size.zip(record.project),
            is_durable: !record.anonymous,
        };
        blocking(move || {
            let staging = fill.directory.join("unpacking");
            directory::delete(&staging)?;
            let filled = work(&fill, &staging);
            directory::delete(&staging)?;
            filled.map_err(|error| host("unpack an archive into", &fill.directory.join("data"), error))
        })
        .await
    }
}

impl Fill {
    fn run(&self, archive: &Archive, mount_points: Vec<PathBuf>, staging: &Path) -> io::Result<()> {
        let mut manifest = self.read_manifest()?;
        let known_mount_points = manifest.mount_points.len();
        manifest.mount_points.extend(mount_points);
        let digest = Some(archive.digest());
        if manifest.digest == digest {
            let has_news = manifest.mount_points.len() > known_mount_points;
            return if has_news { self.write_manifest(&manifest) } else { Ok(()) };
        }
        let data = File::open(self.directory.join("data"))?;
        let Some(old) = manifest.unchanged_entries(&data)? else {
            return self.merge(archive, manifest, &data, staging);
        };
        let unpacked = self.unpack(archive, Path::new(""), staging)?;
        let new = tree::list(&unpacked)?;
        manifest.digest = None;
        manifest.entries = old.union(&new).cloned().collect();
        self.sync(&data)?;
        self.write_manifest(&manifest)?;
        let staging = File::open(staging)?;
        for entry in old.iter().rev() {
            let stays = entry.versions_in(&new).any(|new| new.is_directory() == entry.is_directory());
            let is_mounted_on = entry.is_directory() && manifest.is_mount_point(entry);
            if !stays && !is_mounted_on {
                entry.remove(&data, &staging)?;
            }
        }
        for entry in new.difference(&old) {
            let replaced = entry.versions_in(&old).find(|old| old.is_directory() == entry.is_directory());
            entry.move_in(&unpacked, &data, replaced)?;
        }
        self.sync(&data)?;
        self.write_manifest(&Manifest { digest, entries: new, ..manifest })
    }

    /// A later revision may mount a part of the archive that a volume with its own data never got.
    fn add_missing(&self, archive: &Archive, subpath: &Path, staging: &Path) -> io::Result<()> {
        let data = File::open(self.directory.join("data"))?;
        if !tree::is_missing(&data, subpath) {
            return Ok(());
        }
        let unpacked = self.unpack(archive, Path::new(""), staging)?;
        let is_needed =
            |entry: &&Entry| subpath.starts_with(entry.path()) && tree::is_missing(&data, entry.path());
        let entries = tree::list(&unpacked)?;
        self.sync(&data)?;
        entries.iter().find(is_needed).map_or(Ok(()), |entry| entry.move_in(&unpacked, &data, None))
    }

    /// Unpacks into a directory in `staging`, which no container sees, at `subpath` below it.
    fn unpack(&self, archive: &Archive, subpath: &Path, staging: &Path) -> io::Result<File> {
        let path = staging.join("new");
        DirBuilder::new().mode(0o700).create(staging)?;
        if let Some((bytes, project)) = self.quota {
            // Files cannot be renamed from one project to another.
            limit::set(&self.name, File::open(staging)?.as_fd(), project, bytes).map_err(io::Error::other)?;
        }
        fs::create_dir_all(path.join(subpath))?;
        let root = File::open(path.join(subpath))?;
        let limits = Limits {
            // With the folders that mounts need.
            entries: 2 * MAX_FOLDER_ENTRIES as u64,
            total_bytes: MAX_BYTES,
            file_bytes: MAX_BYTES,
            depth: 64,
            ..Limits::default()
        };
        let source = BufReader::new(GzDecoder::new(archive.open()?).take(2 * MAX_BYTES));
        image::unpack(source, root.as_fd(), &limits).map_err(io::Error::other)?;
        File::open(path)
    }

    fn sync(&self, data: &File) -> io::Result<()> {
        if self.is_durable { Ok(rustix::fs::syncfs(data)?) } else { Ok(()) }
    }

    fn read_manifest(&self) -> io::Result<Manifest> {
        match fs::read(self.directory.join(MANIFEST)) {
            // Without a manifest, whatever the volume holds counts as a container's.
            Ok(json) => Ok(serde_json::from_slice(&json).unwrap_or_default()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Manifest::default()),
            Err(error) => Err(error),
        }
    }

    fn write_manifest(&self, manifest: &Manifest) -> io::Result<()> {
        let draft = self.directory.join("archive.json.new");
        let path = self.directory.join(MANIFEST);
        let json = serde_json::to_vec(manifest)?;
        match self.is_durable {
            true => disk::replace_file_via(&path, &draft, &[&json]).map(drop),
            false => fs::write(&draft, json).and_then(|()| fs::rename(draft, path)),
        }
    }
}

#[cfg(test)]
mod tests;
