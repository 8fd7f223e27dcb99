//! The files that a rule watches at one moment, and the difference between two such moments.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::path::{Path, PathBuf};

use super::rule::Rule;
use crate::error::{CommandError, Kind};
use crate::platform::{self, Version};

/// Directory entries that are looked at for one rule.
const MAX_ENTRIES: usize = 100_000;

/// By path below the rule's; the empty path is a watched file itself.
pub(super) type Files = BTreeMap<PathBuf, Stamp>;

/// What changes when a file does.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stamp {
    Directory,
    File { inode: u64, size: u64, changed_ns: i64 },
}

/// What turns one set of files into another. Deletions come first.
#[derive(Debug)]
pub(super) struct Changes {
    pub(super) delete: Vec<PathBuf>,
    pub(super) copy: Vec<PathBuf>,
}

fn stamp(found: &Metadata) -> Option<Stamp> {
    let Version { inode, changed_ns } = platform::version(found);
    let file = Stamp::File { inode, size: found.len(), changed_ns };
    if found.is_dir() {
        Some(Stamp::Directory)
    } else {
        (found.is_file() || found.is_symlink()).then_some(file)
    }
}

/// Lists the rule's files, and calls `before_reading` with each directory. A file that is removed meanwhile is left out.
/// Links below the rule's path are not followed.
pub(super) fn walk(rule: &Rule, mut before_reading: impl FnMut(&Path)) -> Result<Files, CommandError> {
    let mut files = Files::new();
    let mut waiting = vec![PathBuf::new()];
    let mut entries = 0;
    if let Some(file @ Stamp::File { .. }) = rule.path.metadata().ok().as_ref().and_then(stamp) {
        return Ok(Files::from([(PathBuf::new(), file)]));
    }
    while let Some(directory) = waiting.pop() {
        let path = rule.path.join(&directory);
        before_reading(&path);
        let listed = match std::fs::read_dir(&path) {
            Ok(listed) => listed,
            Err(_) if !path.is_dir() => continue,
            Err(error) => return Err(unwatchable(&path, &error.to_string())),
        };
        for entry in listed.flatten() {
            entries += 1;
            if entries > MAX_ENTRIES {
                return Err(unwatchable(&rule.path, &format!("it has more than {MAX_ENTRIES} files")));
            }
            let relative = directory.join(entry.file_name());
            let Some(stamp) = entry.metadata().ok().as_ref().and_then(stamp) else { continue };
            let is_ignored = rule.ignores(&relative);
            if stamp == Stamp::Directory && (!is_ignored || rule.has_exceptions()) {
                waiting.push(relative.clone());
            }
            if !is_ignored && rule.includes(&relative) {
                files.insert(relative, stamp);
            }
        }
    }
    Ok(files)
}

fn unwatchable(path: &Path, why: &str) -> CommandError {
    CommandError::new(Kind::Environment, format!("cannot watch {}: {why}", path.display()))
        .hint("leave out what need not be watched with `ignore`")
}

pub(super) fn changes(old: &Files, new: &Files) -> Changes {
    let is_directory = |stamp: &Stamp| *stamp == Stamp::Directory;
    let gone = old
        .iter()
        .filter(|(path, was)| new.get(*path).is_none_or(|is| is_directory(is) != is_directory(was)));
    let changed = new.iter().filter(|(path, is)| old.get(*path) != Some(*is));
    Changes {
        delete: gone.map(|(path, _)| path.clone()).collect(),
        copy: changed.map(|(path, _)| path.clone()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_of_watched_files_count() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str| {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "**/secret.js").unwrap();
        };
        [".dockerignore", "src/old.js", "src/same.js"].into_iter().for_each(write);
        let rule = "{path: src, action: sync, target: /app, ignore: [modules/], include: ['**/*.js']}";
        let rule = crate::watch::rule::tests::rules(dir.path(), rule).unwrap().remove(0);
        let before = walk(&rule, |_| {}).unwrap();
        ["src/a/new.js", "src/a/secret.js", "src/modules/x.js", "src/notes.txt"].into_iter().for_each(write);
        std::fs::remove_file(dir.path().join("src/old.js")).unwrap();
        let mut entered = Vec::new();
        let after = walk(&rule, |directory| entered.push(directory.to_owned())).unwrap();
        assert_eq!(entered, ["src", "src/a"].map(|name| dir.path().join(name)));
        let Changes { delete, copy } = changes(&before, &after);
        assert_eq!((delete, copy), (vec!["old.js".into()], vec!["a/new.js".into()]));
    }
}
