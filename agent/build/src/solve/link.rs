//! `COPY --link` into directories that exist. The layer must list them, and would reset their mode and owner if it did
//! not know them: `/tmp` would lose its 1777.

use agent_engine::files::{FileKind, LayerWriter, PackFault, join};
use buildkit::pb::file_action::Action;

use super::{Build, key};
use crate::error::Result;
use crate::graph::{self, clean};
use crate::snapshot::{Layer, Snapshot};

/// The directories on the way to a copy's destination that its base has, outermost first.
#[derive(Debug, Clone, Default)]
pub(super) struct Parents(Vec<Directory>);

#[derive(Debug, Clone)]
struct Directory {
    path: Vec<u8>,
    uid: u32,
    gid: u32,
    mode: u32,
}

impl Parents {
    /// None if the copy would create them all as they are, so that its layer stays the same on most bases.
    pub(super) async fn find(build: &Build, actions: &[Action], base: &[Layer]) -> Result<Self> {
        let Some(first @ Action::Copy(copy)) = actions.first() else { return Ok(Self::default()) };
        let tree = build.tree(&Snapshot::Layers(base.to_vec())).await?;
        let mut all = Vec::new();
        let mut path = Vec::new();
        for name in clean(&copy.dest).split_terminator('/') {
            path = join(&path, name.as_bytes());
            let found = tree.look(&path, false)?.filter(|found| found.info.kind == FileKind::Directory);
            let Some(found) = found else { break };
            let mode = found.info.mode & 0o7777;
            all.push(Directory { path: path.clone(), uid: found.uid, gid: found.gid, mode });
        }
        let is_plain = |it: &Directory| it.uid == 0 && it.gid == 0 && it.mode == 0o755;
        if graph::owner(first).is_none() && all.iter().all(is_plain) {
            all.clear();
        }
        Ok(Self(all))
    }

    /// Stands for the base in the copy's cache key. Without directories it is the digest of an empty base.
    pub(super) fn digest(&self) -> String {
        let line = |it: &Directory| format!("{}:{}:{:o}", it.uid, it.gid, it.mode);
        key::hash(&self.0.iter().map(line).collect::<Vec<_>>())
    }

    /// Writes those that `path` lies in, and `path` itself if a directory is copied there.
    pub(super) fn write(
        &self,
        writer: &mut LayerWriter<'_>,
        path: &[u8],
        is_directory: bool,
    ) -> Result<(), PackFault> {
        let mut needed = self.0.iter().filter(|it| is_directory || it.path != path);
        needed.try_for_each(|it| writer.directory(&it.path, it.uid, it.gid, it.mode))
    }
}
