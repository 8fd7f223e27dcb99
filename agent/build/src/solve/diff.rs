//! The difference of two file systems, as layers.

use std::collections::BTreeSet;

use agent_engine::files::{FileKind, LayerWriter, Tree};

use super::select::{hash, split, walk};
use super::{Build, Layer, Snapshot, now_ms};
use crate::error::Result;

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
            writer.directory(split(path).0, (0, 0), 0o755)?;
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

    #[test]
    fn content_counts_and_times_do_not() {
        let folders = [
            "echo 1 > same; echo 1 > other; mkdir -p gone/deep",
            "echo 1 > same; touch -d @9 same; echo 2 > other; > new",
        ]
        .map(|script| {
            let folder = tempfile::tempdir().unwrap();
            assert!(
                std::process::Command::new("sh")
                    .args(["-ec", script])
                    .current_dir(&folder)
                    .status()
                    .unwrap()
                    .success()
            );
            folder
        });
        let [lower, upper] = folders.each_ref().map(|folder| Tree::open(folder.path()).unwrap());
        assert_eq!(changed(&lower, &upper).unwrap(), ["new", "other", "gone"].map(Vec::from));
    }
}
