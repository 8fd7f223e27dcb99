//! Layers that are stored as a difference: `deltas/<layer>-<base>` has the files that `layers/<base>` lacks or has otherwise,
//! and is mounted on top of it. A base is a whole layer, and stays for as long as one of its deltas does.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::{DiffId, SnapshotError, Snapshots, diff_id, names, store};

impl Snapshots {
    /// The base of a layer that is stored as a delta.
    pub(crate) fn base_of(&self, layer: &DiffId) -> Option<DiffId> {
        self.inner.bases.lock().get(layer).cloned()
    }

    /// These layers, and the bases of the deltas among them.
    pub(crate) fn with_bases(&self, layers: impl IntoIterator<Item = DiffId>) -> BTreeSet<DiffId> {
        layers.into_iter().flat_map(|layer| [self.base_of(&layer), Some(layer)]).flatten().collect()
    }

    pub(super) fn delta_path(&self, layer: &DiffId, base: &DiffId) -> PathBuf {
        self.dir("deltas").join(format!("{}-{}", layer.hex(), base.hex()))
    }
}

/// Finds the deltas below a store's root. One goes to the trash if an older agent, which knows no deltas, has removed its base.
pub(super) fn read_bases(root: &Path) -> Result<BTreeMap<DiffId, DiffId>, SnapshotError> {
    let mut bases = BTreeMap::new();
    for name in names(&root.join("deltas"))? {
        let Some((layer, base)) = name.split_once('-') else { continue };
        if root.join("layers").join(base).is_dir() {
            bases.extend(diff_id(layer).zip(diff_id(base)));
        } else {
            let path = root.join("deltas").join(&name);
            fs::rename(&path, root.join("trash").join(&name)).map_err(|fault| store(&path, &fault))?;
        }
    }
    Ok(bases)
}

/// Bytes of the files of `base` that `delta` covers. No directory of a delta is anything else in its base.
pub(super) fn replaced_bytes(delta: &Path, base: &Path) -> u64 {
    let mut bytes = 0;
    let mut waiting = vec![PathBuf::new()];
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(delta.join(&directory)).into_iter().flatten().flatten() {
            let path = directory.join(entry.file_name());
            match fs::symlink_metadata(base.join(&path)) {
                Ok(covered) if covered.is_dir() => waiting.push(path),
                Ok(covered) => bytes += covered.len(),
                Err(_) => {}
            }
        }
    }
    bytes
}
