//! Which files of a tree a step reads, and a digest of them that ignores their times.

#[cfg(test)]
pub(crate) mod tests;

use std::collections::HashSet;
use std::io::{self, Write};

use agent_engine::content::{Algorithm, Hasher};
use agent_engine::files::{FileKind, Found, LayerWriter, PackFault, Rewrite, Tree, join};
use dockerignore::{Patterns, fits};

use crate::error::{Invalid, Result};
use crate::graph::{Selection, clean, has_wildcards};

/// A file or directory that a selection names.
#[derive(Debug)]
pub(crate) struct Match {
    /// The last part of its path, before links are followed.
    pub(crate) name: Vec<u8>,
    pub(crate) path: Vec<u8>,
    pub(crate) is_directory: bool,
    /// What of a directory passes the patterns, if there are any.
    pub(crate) only: Option<HashSet<Vec<u8>>>,
}

impl Match {
    /// Writes the file, or the selected content of the directory, to `target` in a layer.
    pub(crate) fn copy(
        &self,
        tree: &Tree,
        writer: &mut LayerWriter<'_>,
        target: &[u8],
    ) -> Result<(), PackFault> {
        writer
            .copy(tree, &self.path, target, &|path| self.only.as_ref().is_none_or(|only| only.contains(path)))
    }
}

/// Splits a path into its directory and its last component.
pub(crate) fn split(path: &[u8]) -> (&[u8], &[u8]) {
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

/// Expands wildcards, follows symbolic links inside the tree and applies the include and exclude patterns. Blocking.
pub(crate) fn matches(tree: &Tree, selection: &Selection) -> Result<Vec<Match>> {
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
    let include = Patterns::new(&selection.include).map_err(|error| Invalid::Pattern(error.into()))?;
    let exclude = Patterns::new(&selection.exclude).map_err(|error| Invalid::Pattern(error.into()))?;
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
pub(crate) fn hash(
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

/// The digest of the selected files: their names, modes and content, but not their timestamps. `owner` replaces theirs.
/// Blocking.
pub(crate) fn digest(tree: &Tree, selection: &Selection, owner: Option<(u32, u32)>) -> Result<String> {
    hash(owner, |writer| {
        for (number, found) in matches(tree, selection)?.iter().enumerate() {
            // A wildcard can match the same name in several directories.
            let target = join(number.to_string().as_bytes(), &found.name);
            if found.is_directory && !found.path.is_empty() {
                writer.entry(tree, &found.path, &target)?;
            }
            found.copy(tree, writer, &target)?;
        }
        Ok(())
    })
}
