//! Which files of a tree a step reads, and a digest of them that ignores their times.

use std::collections::HashSet;
use std::io::{self, Write};

use agent_engine::content::{Algorithm, Hasher};
use agent_engine::files::{FileKind, Found, LayerWriter, PackFault, Rewrite, Tree, join};
use dockerignore::{Patterns, fits};

use super::{Build, Snapshot};
use crate::error::{Error, Result};
use crate::graph::{Selection, clean, has_wildcards};

/// A file or directory that a selection names.
#[derive(Debug)]
pub(super) struct Match {
    /// The last part of its path, before links are followed.
    pub(super) name: Vec<u8>,
    pub(super) path: Vec<u8>,
    pub(super) is_directory: bool,
    /// What of a directory passes the patterns, if there are any.
    pub(super) only: Option<HashSet<Vec<u8>>>,
}

impl Match {
    pub(super) fn copy(
        &self,
        tree: &Tree,
        writer: &mut LayerWriter<'_>,
        target: &[u8],
    ) -> Result<(), PackFault> {
        writer
            .copy(tree, &self.path, target, &|path| self.only.as_ref().is_none_or(|only| only.contains(path)))
    }
}

/// Directory and name.
pub(super) fn split(path: &[u8]) -> (&[u8], &[u8]) {
    path.iter()
        .rposition(|byte| *byte == b'/')
        .map_or((b"", path), |slash| (&path[..slash], &path[slash + 1..]))
}

/// Everything below a directory, by relative path, sorted, each directory before its content. Blocking.
pub(crate) fn walk(tree: &Tree, root: &[u8]) -> Result<Vec<(Vec<u8>, Found)>> {
    let mut all = Vec::new();
    let mut waiting = vec![Vec::new()];
    while let Some(relative) = waiting.pop() {
        let path = join(root, &relative);
        let Some(found) = tree.look(&path, false)? else { continue };
        if found.info.kind == FileKind::Directory {
            waiting.extend(tree.names(&path)?.iter().rev().map(|name| join(&relative, name)));
        }
        all.extend((!relative.is_empty()).then_some((relative, found)));
    }
    Ok(all)
}

/// Blocking.
pub(super) fn matches(tree: &Tree, selection: &Selection) -> Result<Vec<Match>> {
    let mut paths = vec![Vec::new()];
    for part in clean(&selection.path).split('/') {
        let names = |path: &[u8]| match selection.has_wildcards && has_wildcards(part) {
            true => tree
                .names(path)
                .into_iter()
                .flatten()
                .filter(|name| fits(part, &String::from_utf8_lossy(name)))
                .collect(),
            false => vec![part.as_bytes().to_vec()],
        };
        paths = paths.iter().flat_map(|path| names(path).into_iter().map(|name| join(path, &name))).collect();
    }
    let include = Patterns::new(&selection.include).map_err(Error::invalid)?;
    let exclude = Patterns::new(&selection.exclude).map_err(Error::invalid)?;
    let mut all = Vec::new();
    for written in &paths {
        let (parent, name) = split(written);
        let path =
            if selection.keeps_link { join(&tree.resolve(parent)?, name) } else { tree.resolve(written)? };
        let Some(found) = tree.look(&path, false)? else { continue };
        let is_directory = found.info.kind == FileKind::Directory;
        if is_directory || !(selection.has_wildcards && exclude.exclude(&String::from_utf8_lossy(name))) {
            let is_filtered = is_directory && !(include.is_empty() && exclude.is_empty());
            let only = is_filtered.then(|| filter(tree, &path, &include, &exclude)).transpose()?;
            all.push(Match { name: name.to_vec(), path, is_directory, only });
        }
    }
    Ok(all)
}

/// The paths below a directory that pass the patterns, and the directories that lead to them.
fn filter(tree: &Tree, root: &[u8], include: &Patterns, exclude: &Patterns) -> Result<HashSet<Vec<u8>>> {
    let mut passed = HashSet::new();
    for (path, _) in walk(tree, root)? {
        let text = String::from_utf8_lossy(&path);
        let mut rest = path.as_slice();
        if (include.is_empty() || include.exclude(&text)) && !exclude.exclude(&text) {
            while passed.insert(rest.to_vec()) {
                rest = split(rest).0;
            }
        }
    }
    Ok(passed)
}

/// A digest of what `write` puts into a layer, without times. Blocking.
pub(super) fn hash(
    owner: Option<(u32, u32)>,
    write: impl FnOnce(&mut LayerWriter<'_>) -> Result<()>,
) -> Result<String> {
    struct Hashing(Hasher);
    impl Write for Hashing {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.update(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut hashing = Hashing(Hasher::new(Algorithm::Sha256));
    write(&mut LayerWriter::new(
        &mut hashing,
        None,
        Rewrite { owner, time: Some(0), ..Rewrite::default() },
        0,
    ))?;
    Ok(hashing.0.finish().to_string())
}

/// A context that has not changed since the last build is not read again.
pub(super) async fn digest(build: &Build, snapshot: &Snapshot, selection: &Selection) -> Result<String> {
    let known = match snapshot {
        Snapshot::Layers(none) if none.is_empty() => return Ok(String::new()),
        Snapshot::Layers(_) => None,
        Snapshot::Files(files) => Some(&files.digests),
    };
    if let Some(digest) = known.and_then(|known| known.lock().get(selection).cloned()) {
        return Ok(digest);
    }
    let tree = build.tree(snapshot).await?;
    let wanted = selection.clone();
    let owner = known.map(|_| (0, 0));
    let hashing = tokio::task::spawn_blocking(move || {
        hash(owner, |writer| {
            for (number, found) in matches(&tree, &wanted)?.iter().enumerate() {
                let target = join(number.to_string().as_bytes(), &found.name);
                if found.is_directory && !found.path.is_empty() {
                    writer.entry(&tree, &found.path, &target)?;
                }
                found.copy(&tree, writer, &target)?;
            }
            Ok(())
        })
    });
    let digest = hashing.await??;
    if let Some(known) = known {
        known.lock().insert(selection.clone(), digest.clone());
    }
    Ok(digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_follow_links_and_patterns_keep_parents() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["a/one.c", "a/two.h", "b/three.c"] {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, name).unwrap();
        }
        std::os::unix::fs::symlink("/a", folder.path().join("link")).unwrap();
        let tree = Tree::open(folder.path()).unwrap();
        let found =
            matches(&tree, &Selection { has_wildcards: true, ..Selection::of("./x/../*/*.c") }).unwrap();
        assert_eq!(
            found.iter().map(|one| &one.path[..]).collect::<Vec<_>>(),
            [&b"a/one.c"[..], b"b/three.c", b"a/one.c"]
        );
        let filtered =
            Selection { include: vec!["**/*.c".into()], exclude: vec!["b".into()], ..Selection::default() };
        assert_eq!(
            matches(&tree, &filtered).unwrap()[0].only,
            Some(["", "a", "a/one.c"].map(Vec::from).into())
        );
    }
}
