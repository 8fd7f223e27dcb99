//! What a layer will be: files of other trees and texts, each with its place.

use std::io::Write;

use agent_engine::content::{Algorithm, Digest, Hasher};
use agent_engine::files::{LayerWriter, PackFault, Rewrite, Tree};
use dockerignore::Patterns;

/// A layer that can be written as often as is needed.
#[derive(Clone)]
pub(super) struct Plan {
    pub(super) over: Option<Tree>,
    /// Directories there must be.
    pub(super) folders: Vec<Vec<u8>>,
    pub(super) pieces: Vec<Piece>,
    /// Who gets what is made anew.
    pub(super) owner: (u32, u32),
    pub(super) now: i64,
    pub(super) epoch: Option<i64>,
}

#[derive(Clone)]
pub(super) enum Piece {
    Tree { tree: Tree, source: Vec<u8>, target: Vec<u8>, change: Rewrite, exclude: Patterns },
    Text { target: Vec<u8>, change: Rewrite, content: Vec<u8> },
}

impl Plan {
    /// Answers whether there is anything in it.
    pub(super) fn write(&self, sink: &mut dyn Write, timeless: bool) -> Result<bool, PackFault> {
        let of = |change: &Rewrite| Rewrite { timeless, latest: self.epoch, ..change.clone() };
        let mut writer = LayerWriter::new(sink, self.over.clone(), of(&Rewrite::default()), self.now);
        for folder in &self.folders {
            writer.directory(folder, self.owner)?;
        }
        for piece in &self.pieces {
            match piece {
                Piece::Tree { tree, source, target, change, exclude } => {
                    writer.directory(parent(target), self.owner)?;
                    writer.rewrite(of(change));
                    writer.copy(tree, source, target, &|path| {
                        !exclude.exclude(&String::from_utf8_lossy(path))
                    })?;
                }
                Piece::Text { target, change, content } => {
                    writer.directory(parent(target), self.owner)?;
                    writer.rewrite(of(change));
                    writer.file(target, 0o644, None, content)?;
                }
            }
        }
        writer.finish()
    }

    /// Its hash, and whether there is anything in it.
    pub(super) fn key(&self) -> Result<(Digest, bool), PackFault> {
        struct Hashing(Hasher);
        impl Write for Hashing {
            fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
                self.0.update(bytes);
                Ok(bytes.len())
            }
            fn flush(&mut self) -> std::io::Result<()> {
                Ok(())
            }
        }
        let mut hashing = Hashing(Hasher::new(Algorithm::Sha256));
        let has_content = self.write(&mut hashing, true)?;
        Ok((hashing.0.finish(), has_content))
    }
}

/// What is under a path of a tree, as a hash: of content, names and rights, not of times.
pub(crate) async fn content_key(tree: Tree, path: Vec<u8>) -> Result<String, String> {
    let change = Rewrite::default();
    let piece =
        Piece::Tree { tree, source: path, target: b"it".to_vec(), change, exclude: Patterns::default() };
    let plan =
        Plan { over: None, folders: Vec::new(), pieces: vec![piece], owner: (0, 0), now: 0, epoch: None };
    let key = tokio::task::spawn_blocking(move || plan.key()).await.map_err(|error| error.to_string())?;
    key.map(|(key, _)| key.hex().to_owned()).map_err(|fault| fault.to_string())
}

fn parent(path: &[u8]) -> &[u8] {
    path.iter().rposition(|byte| *byte == b'/').map_or(b"", |slash| &path[..slash])
}

pub(super) fn join(first: &[u8], last: &[u8]) -> Vec<u8> {
    match (first, last) {
        (b"", last) => last.to_vec(),
        (first, b"") => first.to_vec(),
        (first, last) => [first, b"/", last].concat(),
    }
}
