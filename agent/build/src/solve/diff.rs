//! The difference of two file systems, as layers.

use std::collections::BTreeSet;

use agent_engine::files::{FileKind, LayerWriter, Tree};
use wall_clock::now_ms;

use super::Build;
use crate::error::Result;
use crate::select::{hash, split, walk};
use crate::snapshot::{Layer, Snapshot};

/// If `upper` is built on `lower`, its additional layers; otherwise one new layer with the changed files.
pub(super) async fn between(build: &Build, lower: Vec<Layer>, mut upper: Vec<Layer>) -> Result<Vec<Layer>> {
    if lower.len() <= upper.len()
        && lower.iter().zip(&upper).all(|(one, other)| one.identity == other.identity)
    {
        return Ok(upper.split_off(lower.len()));
    }
    let lower = build.tree(&Snapshot::Layers(lower)).await?;
    let upper = build.tree(&Snapshot::Layers(upper)).await?;
    let compared = upper.clone();
    let rewrite = build.rewrite();
    let paths = tokio::task::spawn_blocking(move || changed(&lower, &compared)).await??;
    let written = build.staging().layer(move |sink| {
        let mut writer = LayerWriter::new(sink, Some(upper.clone()), rewrite, 0);
        for path in &paths {
            writer.directory(split(path).0, 0, 0, 0o755)?;
            match upper.look(path, false)? {
                Some(_) => writer.entry(&upper, path, path)?,
                None => writer.whiteout(path)?,
            }
        }
        Ok(writer.finish()?)
    });
    Ok(vec![Layer::new(written.await?, now_ms())])
}

/// Paths that are new, different or gone; nothing below a directory that is gone. Blocking.
fn changed(lower: &Tree, upper: &Tree) -> Result<Vec<Vec<u8>>> {
    let mut gone: BTreeSet<_> = walk(lower, b"")?.into_iter().map(|(path, _)| path).collect();
    let mut paths = Vec::new();
    let mut directories = BTreeSet::from([Vec::new()]);
    for (path, found) in walk(upper, b"")? {
        let digest = |tree| hash(None, |writer| Ok(writer.entry(tree, &path, &path)?));
        if !gone.remove(&path) || digest(lower)? != digest(upper)? {
            paths.push(path.clone());
        }
        directories.extend((found.info.kind == FileKind::Directory).then_some(path));
    }
    paths.extend(gone.into_iter().filter(|path| directories.contains(split(path).0)));
    Ok(paths)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::select::tests::directory;

    /// The entries of the layer that turns one directory into another; each is made by a shell script.
    fn diff(lower: &str, upper: &str) -> Vec<String> {
        let (_lower, lower) = directory(lower);
        let (_upper, upper) = directory(upper);
        changed(&lower, &upper).unwrap().into_iter().map(|path| String::from_utf8(path).unwrap()).collect()
    }

    #[test]
    fn content_and_modes_count_and_timestamps_do_not() {
        let upper = "echo 1 > a; touch -d @9 a; echo 2 > b; echo 1 > c; chmod +x c; touch new";
        assert_eq!(diff("echo 1 | tee a b > c", upper), ["b", "c", "new"]);
    }

    #[test]
    fn a_removed_or_replaced_directory_is_one_entry() {
        assert_eq!(diff("mkdir -p gone/deep; touch gone/deep/file", ":"), ["gone"]);
        assert_eq!(diff("mkdir a; touch a/file", "touch a"), ["a"]);
        assert_eq!(diff("mkdir a; touch a/file", "mkdir a"), ["a/file"]);
    }
}
