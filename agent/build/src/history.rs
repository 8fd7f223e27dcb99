//! Records of finished builds, for `buildx history`: two files each, the record and the log. They are not synced to the
//! disk, and one that cannot be read counts as absent.

use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use agent_engine::content::Digest;
use buildkit::control::{BuildHistoryRecord, StatusResponse};
use prost::Message;

/// Records that are kept, beside pinned ones.
const KEPT: usize = 50;

#[derive(Debug)]
pub(crate) struct History(pub(crate) PathBuf);

#[derive(Clone, Message)]
pub(crate) struct Entry {
    #[prost(message, required, tag = 1)]
    pub(crate) record: BuildHistoryRecord,
    /// The blob that the record names as its attestation.
    #[prost(bytes, tag = 2)]
    pub(crate) provenance: Vec<u8>,
}

#[derive(Message)]
struct Log {
    #[prost(message, repeated, tag = 1)]
    events: Vec<StatusResponse>,
}

fn read<M: Message + Default>(path: &Path) -> Option<M> {
    M::decode(std::fs::read(path).ok().filter(|bytes| !bytes.is_empty())?.as_slice()).ok()
}

impl History {
    /// Clients choose the ids, so these are no file names.
    fn path(&self, id: &str, extension: &str) -> PathBuf {
        self.0.join(Digest::of(id.as_bytes()).hex()).with_extension(extension)
    }

    fn paths(&self) -> Vec<PathBuf> {
        let all = std::fs::read_dir(&self.0).into_iter().flatten().flatten().map(|file| file.path());
        all.filter(|path| path.extension().is_some_and(|extension| extension == "record")).collect()
    }

    pub(crate) fn add(&self, entry: &Entry, events: Vec<StatusResponse>) -> io::Result<()> {
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        let mut paths = self.paths();
        paths.sort_by_cached_key(|path| {
            std::cmp::Reverse(path.metadata().and_then(|found| found.modified()).ok())
        });
        let is_pinned = |path: &Path| read::<Entry>(path).is_some_and(|entry| entry.record.pinned);
        paths.iter().skip(KEPT - 1).filter(|path| !is_pinned(path)).for_each(|path| delete(path));
        self.update(entry)?;
        std::fs::write(self.path(&entry.record.r#ref, "log"), Log { events }.encode_to_vec())
    }

    pub(crate) fn update(&self, entry: &Entry) -> io::Result<()> {
        std::fs::write(self.path(&entry.record.r#ref, "record"), entry.encode_to_vec())
    }

    pub(crate) fn remove(&self, id: &str) {
        delete(&self.path(id, "record"));
    }

    pub(crate) fn get(&self, id: &str) -> Option<Entry> {
        read(&self.path(id, "record"))
    }

    pub(crate) fn log(&self, id: &str) -> Option<Vec<StatusResponse>> {
        read::<Log>(&self.path(id, "log")).map(|log| log.events)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = Entry> {
        self.paths().into_iter().filter_map(|path| read(&path))
    }
}

fn delete(record: &Path) {
    for path in [&record.with_extension("log"), record] {
        // Another build may have been quicker.
        let _ = std::fs::remove_file(path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_records_go_unless_they_are_pinned() {
        let folder = tempfile::tempdir().unwrap();
        let history = History(folder.path().join("history"));
        for number in 0..3 * KEPT {
            let record = BuildHistoryRecord {
                r#ref: format!("../{number}"),
                pinned: number == 0,
                ..Default::default()
            };
            history.add(&Entry { record, provenance: Vec::new() }, vec![StatusResponse::default()]).unwrap();
        }
        assert!((KEPT..=KEPT + 1).contains(&history.all().count()));
        assert!(history.get("../0").is_some() && history.log(&format!("../{}", 3 * KEPT - 1)).is_some());
    }
}
