//! The volumes `NAME.kept-ID-EPOCH` that nodes have reported, and what their names say.

use crate::state::State;
use crate::time::Timestamp;

/// Data that a node has set aside.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kept<'a> {
    /// The name of that node.
    pub(crate) node: &'a str,
    /// With its suffix.
    pub(crate) name: &'a str,
    /// `None`: tasks have written to this very data.
    pub(crate) copied_at: Option<Timestamp>,
}

impl<'a> Kept<'a> {
    /// The name that it had.
    pub(crate) fn volume_name(&self) -> Option<&'a str> {
        Some(self.name.rsplit_once(".kept-")?.0)
    }

    /// The epoch that it had, if it is of the volume with this ID.
    pub(crate) fn epoch_of(&self, volume_id: u64) -> Option<u64> {
        let (_, suffix) = self.name.rsplit_once(".kept-")?;
        suffix.strip_prefix(&format!("{}-", volume_id / 1000))?.parse().ok()
    }

    /// Orders states of one epoch: the disk that tasks wrote to is later than any copy of it.
    pub(crate) fn until(&self) -> Timestamp {
        self.copied_at.unwrap_or(Timestamp(u64::MAX))
    }
}

/// On all nodes.
pub(crate) fn all(state: &State) -> impl Iterator<Item = Kept<'_>> {
    let nodes = state.protection.trash.iter().filter_map(|(id, trash)| Some((&state.node(id)?.name, trash)));
    nodes.flat_map(|(node, trash)| {
        trash.set_aside.iter().map(|name| Kept { node, name, copied_at: trash.copied_at.get(name).copied() })
    })
}
