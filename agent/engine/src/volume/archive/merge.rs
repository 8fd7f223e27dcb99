//! Brings a project's changes into a volume that containers have written to. Each file is compared with what was sent last:
//!
//! | changed by | result |
//! |---|---|
//! | the user | it is sent |
//! | a container | it stays |
//! | both | a conflict: it stays. If it is binary the folder is taken for a database, which a mix of two copies would corrupt, and all stays |
//!
//! A deploy deletes nothing here, since a checkout may just lack the files that once seeded the volume.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::Path;

use super::tree::{self, Entry};
use super::{Archive, Fill, Manifest};

/// The most paths in a list of a [`Comparison`].
const MAX_PATHS: usize = 100;

/// What a volume would not take of a project's files.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Changed both in the project and by a container.
    pub conflicts: Vec<String>,
    /// One of those is binary, so the volume takes no file at all.
    pub is_database: bool,
    /// Deleted in the project, and still there.
    pub left: Vec<String>,
    /// They differ, and there is no record of what was sent before.
    pub unknown: Vec<String>,
}

/// What becomes of one file of the project.
enum Verdict {
    Keep,
    /// In the place of this.
    Send(Option<Entry>),
    Conflict(Entry),
}

/// What a merge writes, each with what it replaces, and what containers have in the way.
#[derive(Default)]
struct Changes<'a> {
    send: Vec<(&'a Entry, Option<Entry>)>,
    conflicts: BTreeSet<Entry>,
}

impl Manifest {
    /// False after a move or restore, and for a volume that an older agent has found changed.
    fn knows_what_was_sent(&self) -> bool {
        self.began_empty || !self.entries.is_empty()
    }

    fn was_sent(&self, found: &Entry) -> bool {
        found.versions_in(&self.entries).any(|sent| sent.digest == found.digest && !sent.is_directory())
    }

    /// `digest` may be the start of one.
    fn judge(&self, data: &File, path: &Path, digest: &str) -> io::Result<Verdict> {
        let sent: Vec<&Entry> = Entry::named(path).versions_in(&self.entries).collect();
        if matches!(sent[..], [only] if only.digest.starts_with(digest)) {
            return Ok(Verdict::Keep);
        }
        Ok(match Entry::find(data, path)? {
            Some(found) if found.digest.starts_with(digest) => Verdict::Keep,
            Some(found) if !self.was_sent(&found) && !self.is_mount_point(&found) => Verdict::Conflict(found),
            found => Verdict::Send(found),
        })
    }

    fn changes<'a>(&self, data: &File, new: &'a BTreeSet<Entry>) -> io::Result<Changes<'a>> {
        let mut changes = Changes::default();
        for entry in
            new.iter().filter(|entry| !entry.is_root() && !entry.versions_in(&self.entries).eq([*entry]))
        {
            let sent = entry.versions_in(&self.entries).next();
            if entry.is_directory() {
                changes.send.extend(sent.is_none().then_some((entry, None)));
                continue;
            }
            match self.judge(data, entry.path(), &entry.digest)? {
                Verdict::Send(found) => changes.send.push((entry, found)),
                Verdict::Conflict(found) => _ = changes.conflicts.insert(found),
                // Only its permissions may be new.
                Verdict::Keep => {
                    if let Some(sent) = sent.filter(|sent| !sent.is_like(entry)) {
                        let found = Entry::find(data, entry.path())?.filter(|found| found.is_like(sent));
                        changes.send.extend(found.map(|found| (entry, Some(found))));
                    }
                }
            }
        }
        Ok(changes)
    }

    /// Writes the changes, and records `new` as sent, but for the conflicts. After a crash the next merge finds them done.
    fn send(
        &mut self,
        changes: &Changes<'_>,
        new: &BTreeSet<Entry>,
        unpacked: &File,
        data: &File,
    ) -> io::Result<()> {
        for (entry, replaced) in &changes.send {
            let missing: Vec<&Path> =
                entry.path().ancestors().take_while(|path| tree::is_missing(data, path)).collect();
            let above = missing.iter().rev().flat_map(|path| Entry::named(path).versions_in(new));
            above
                .filter(|above| above.is_directory())
                .try_for_each(|directory| directory.create(unpacked, data))?;
            if let Some(replaced) = replaced {
                entry.inherit(unpacked, replaced, entry.versions_in(&self.entries).next())?;
            }
            if !entry.is_directory() {
                entry.move_in(unpacked, data, replaced.as_ref())?;
            }
        }
        let is_settled = |entry: &Entry| {
            entry.versions_in(new).next().is_some() && entry.versions_in(&changes.conflicts).next().is_none()
        };
        self.entries.retain(|entry| !is_settled(entry));
        self.entries.extend(new.iter().filter(|entry| is_settled(entry)).cloned());
        Ok(())
    }
}

impl Fill {
    pub(super) fn merge(
        &self,
        archive: &Archive,
        mut manifest: Manifest,
        data: &File,
        staging: &Path,
    ) -> io::Result<()> {
        let unpacked = self.unpack(archive, Path::new(""), staging)?;
        let new = tree::list(&unpacked)?;
        let changes =
            if manifest.knows_what_was_sent() { manifest.changes(data, &new)? } else { Changes::default() };
        if let Some(first) = changes.conflicts.first() {
            tracing::warn!(volume = self.name, file = ?first.path(), "the project and a container have both changed a file; keeping the container's");
        }
        if !changes.conflicts.iter().any(|found| found.is_binary(data)) {
            self.sync(data)?;
            manifest.send(&changes, &new, &unpacked, data)?;
            manifest.entries.retain(|entry| {
                entry.versions_in(&new).next().is_some() || !tree::is_missing(data, entry.path())
            });
            self.sync(data)?;
        }
        self.write_manifest(&Manifest { digest: Some(archive.digest()), is_changed: true, ..manifest })
    }

    /// What would not arrive of an archive with these files, each given with the first 8 bytes of its digest.
    pub(super) fn compare(&self, files: &BTreeMap<String, u64>) -> io::Result<Comparison> {
        let manifest = self.read_manifest()?;
        let data = File::open(self.directory.join("data"))?;
        let mut found = Comparison::default();
        for (path, digest) in files {
            match manifest.judge(&data, path.as_ref(), &format!("{digest:016x}"))? {
                Verdict::Conflict(entry) if manifest.knows_what_was_sent() => {
                    found.is_database |= entry.is_binary(&data);
                    found.conflicts.push(path.clone());
                }
                Verdict::Conflict(_) | Verdict::Send(_) if !manifest.knows_what_was_sent() => {
                    found.unknown.push(path.clone());
                }
                _ => {}
            }
        }
        let sent =
            manifest.entries.iter().filter(|entry| entry.is_file()).filter_map(|entry| entry.path().to_str());
        found.left = sent
            .filter(|path| !files.contains_key(*path) && !tree::is_missing(&data, path.as_ref()))
            .map(str::to_owned)
            .collect();
        if found != Comparison::default() && manifest.unchanged_entries(&data)?.is_some() {
            return Ok(Comparison::default());
        }
        for paths in [&mut found.conflicts, &mut found.left, &mut found.unknown] {
            paths.truncate(MAX_PATHS);
        }
        Ok(found)
    }

    /// For `deploy --watch`: merges the `changed` files and deletes others, all below `subpath`. With a conflict it does nothing.
    pub(super) fn update(
        &self,
        subpath: &Path,
        changed: &Archive,
        deleted: &[String],
        staging: &Path,
    ) -> io::Result<()> {
        let mut manifest = self.read_manifest()?;
        if !manifest.knows_what_was_sent() {
            return Err(io::Error::other(
                "the node has no record of a project's files there; restart the service once",
            ));
        }
        let data = File::open(self.directory.join("data"))?;
        let unpacked = self.unpack(changed, subpath, staging)?;
        let mut new = tree::list(&unpacked)?;
        new.retain(|entry| !entry.is_directory() || tree::is_missing(&data, entry.path()));
        let mut changes = manifest.changes(&data, &new)?;
        let deleted: BTreeSet<Entry> = deleted
            .iter()
            .flat_map(|path| Entry::named(&subpath.join(path)).versions_in(&manifest.entries))
            .filter(|sent| !sent.is_root())
            .cloned()
            .collect();
        let present = deleted.iter().filter_map(|sent| Entry::find(&data, sent.path()).transpose());
        let present: Vec<Entry> = present.collect::<io::Result<_>>()?;
        changes.conflicts.extend(
            present.iter().filter(|found| !found.is_directory() && !manifest.was_sent(found)).cloned(),
        );
        if let Some(first) = changes.conflicts.first() {
            let path = first.path().display();
            return Err(io::Error::other(format!(
                "both you and the service have changed {path}; make the two copies equal with `ctl cp`"
            )));
        }
        self.sync(&data)?;
        let staging = File::open(staging)?;
        present.iter().rev().try_for_each(|entry| entry.remove(&data, &staging))?;
        manifest.entries.retain(|entry| !deleted.contains(entry));
        manifest.send(&changes, &new, &unpacked, &data)?;
        self.sync(&data)?;
        self.write_manifest(&manifest)
    }
}
