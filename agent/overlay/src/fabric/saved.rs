//! The file with what the controller told of the cluster's networks: all of it, and then the changes since, appended.
//! Nothing waits for the disk, because the controller tells it again.

use std::io::{self, Write as _};
use std::path::Path;

use prost::Message as _;
use proto::v1::Fabric;

use super::known::Known;

/// The content of the file. Encoded messages that follow each other read as one.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Record {
    #[prost(string, tag = "1")]
    pub(super) node_id: String,
    #[prost(message, optional, tag = "2")]
    pub(super) fabric: Option<Fabric>,
    #[prost(uint32, tag = "3")]
    pub(super) port: u32,
    #[prost(message, repeated, tag = "4")]
    pub(super) changes: Vec<Fabric>,
}

impl Record {
    /// Reads the file, without a last change that was cut short.
    pub(super) async fn read(file: &Path) -> Option<(Self, Known)> {
        let bytes = tokio::fs::read(file).await.ok()?;
        let mut record = Self::default();
        let is_whole = record.merge(bytes.as_slice()).is_ok();
        let mut known =
            Known::new(record.fabric.take().filter(|fabric| is_whole || !fabric.nodes.is_empty())?);
        for change in record.changes.drain(..) {
            known.apply(change);
        }
        Some((record, known))
    }

    /// Replaces the file; answers its size.
    pub(super) async fn write(&self, file: &Path) -> io::Result<usize> {
        let new = file.with_extension("new");
        let bytes = self.encode_to_vec();
        tokio::fs::write(&new, &bytes).await?;
        tokio::fs::rename(&new, file).await.map(|()| bytes.len())
    }
}

/// Appends a change if it takes at most `room` bytes; answers the room that is left. Otherwise the file has to be replaced.
pub(super) async fn append(file: &Path, change: &Fabric, room: usize) -> Option<usize> {
    let bytes = Record { changes: vec![change.clone()], ..Record::default() }.encode_to_vec();
    let left = room.checked_sub(bytes.len())?;
    let file = file.to_owned();
    let write = move || std::fs::File::options().append(true).open(file)?.write_all(&bytes);
    tokio::task::spawn_blocking(write).await.ok()?.ok().map(|()| left)
}

#[cfg(test)]
mod tests {
    use proto::v1::{FabricNode, FabricTask};

    use super::*;

    #[tokio::test]
    async fn changes_are_read_in_order_up_to_one_that_was_cut_short() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("fabric");
        let task = |id: &str| FabricTask { task_id: id.into(), ..FabricTask::default() };
        let replace = |old: &str, new| Fabric {
            tasks: vec![task(new)],
            removed_tasks: vec![old.into()],
            ..Fabric::default()
        };
        let first =
            Fabric { nodes: vec![FabricNode::default()], tasks: vec![task("a")], ..Fabric::default() };
        Record { fabric: Some(first), ..Record::default() }.write(&file).await.unwrap();
        append(&file, &replace("a", "b"), 100).await.unwrap();
        append(&file, &replace("b", "c"), 100).await.unwrap();
        assert_eq!(append(&file, &replace("c", "d"), 3).await, None);
        assert_eq!(Record::read(&file).await.unwrap().1.to_message().tasks, [task("c")]);

        let bytes = std::fs::read(&file).unwrap();
        std::fs::write(&file, &bytes[..bytes.len() - 1]).unwrap();
        assert_eq!(Record::read(&file).await.unwrap().1.to_message().tasks, [task("b")]);
    }
}
