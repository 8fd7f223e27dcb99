//! The volumes of a restored copy of a cluster have the IDs of the original's, and look newer. So the host records which
//! copy they belong to, and takes their IDs away before it works for another.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_base::problems;
use agent_engine::volume::{Mark, Role, Stored};
use agent_identity::Identity;
use parking_lot::Mutex;
use proto::v1::VolumeAssignments;
use serde::{Deserialize, Serialize};
use tracing::info;

use super::{ClusterVolumes, Fault};

/// In the agent's data directory, while the node belongs to a restored cluster and afterwards.
const FILE_NAME: &str = "lineage";
const RETRY: Duration = Duration::from_secs(1);
/// Leaves room in a volume's name for the suffix.
const MAX_STEM: usize = 200;

/// A node of a cluster, or of one copy of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Owner {
    cluster_id: String,
    node_id: String,
    lineage: u64,
    is_rehearsal: bool,
}

impl Owner {
    /// Whether this owner's volumes count for that node only if its cluster stems from this lineage. A node that has
    /// survived a recovery keeps them, and another cluster has other IDs.
    fn needs_same_lineage(&self, cluster_id: &str, node_id: &str) -> bool {
        self.is_rehearsal || self.cluster_id == cluster_id && self.node_id != node_id
    }
}

/// What a controller has said.
#[derive(Clone, Debug)]
struct Told {
    owner: Owner,
    ancestors: Vec<u64>,
}

impl Told {
    fn takes_volumes_of(&self, former: &Owner) -> bool {
        !former.needs_same_lineage(&self.owner.cluster_id, &self.owner.node_id)
            || former.lineage == self.owner.lineage
            || self.ancestors.contains(&former.lineage)
    }
}

/// Whom the volumes belong to, and whom the node works for.
#[derive(Debug)]
pub(crate) struct Lineage {
    file: PathBuf,
    told: Mutex<Option<Told>>,
}

impl Lineage {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { file: data_dir.join(FILE_NAME), told: Mutex::default() }
    }

    /// `None` if the volumes are those of a cluster that was never restored.
    fn recorded(&self) -> Option<Owner> {
        serde_json::from_slice(&std::fs::read(&self.file).ok()?).ok()
    }

    /// The lineage that the node's cluster must stem from for the volumes to count; 0 if they count in any case.
    pub(crate) fn required(&self, node: &Identity) -> u64 {
        let owner = self.recorded().filter(|owner| owner.needs_same_lineage(&node.cluster_id, &node.node_id));
        owner.map_or(0, |owner| owner.lineage)
    }

    pub(crate) fn tell(&self, node: &Identity, told: &VolumeAssignments) {
        let owner = Owner {
            cluster_id: node.cluster_id.clone(),
            node_id: node.node_id.clone(),
            lineage: told.lineage,
            is_rehearsal: told.is_rehearsal,
        };
        *self.told.lock() = Some(Told { owner, ancestors: told.ancestors.clone() });
    }

    fn record(&self, owner: Option<&Owner>) -> Result<(), Fault> {
        let written = match owner {
            Some(owner) => serde_json::to_vec(owner)
                .map_err(io::Error::from)
                .and_then(|json| disk::replace_file(&self.file, &json)),
            None => disk::remove_file(&self.file),
        };
        written.map_err(|error| Fault::refused(format!("{}: {error}", self.file.display())))
    }
}

impl ClusterVolumes {
    /// Returns when the disk has no volumes of another copy of the cluster, and says whose those to come are.
    pub(super) async fn settle_lineage(&self) {
        loop {
            match self.try_settle_lineage().await {
                Ok(()) => return problems::clear(FILE_NAME),
                Err(Fault::Busy(_)) => {}
                Err(fault) => {
                    problems::failed(
                        FILE_NAME,
                        "cannot keep the volumes of a restored cluster apart",
                        &fault,
                    );
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    async fn try_settle_lineage(&self) -> Result<(), Fault> {
        let lineage = &self.0.lineage;
        let Some(told) = lineage.told.lock().clone() else { return Ok(()) };

        if let Some(former) = lineage.recorded().filter(|former| !told.takes_volumes_of(former)) {
            self.disown_volumes_of(&former).await?;
            lineage.record(None)?;
        }

        let wanted = (!told.ancestors.is_empty()).then_some(&told.owner);
        let has_left = told.owner.lineage == 0;
        if has_left || lineage.recorded().as_ref() == wanted {
            return Ok(());
        }
        match lineage.record(wanted) {
            // On a full disk, the real cluster must still be able to remove and move volumes.
            Err(fault) if !told.owner.is_rehearsal => {
                tracing::warn!(%fault, "cannot record the cluster's lineage");
            }
            outcome => outcome?,
        }
        Ok(())
    }

    async fn disown_volumes_of(&self, former: &Owner) -> Result<(), Fault> {
        for stored in self.store().marked() {
            let Some(mark) = stored.mark.filter(|mark| mark.id != 0) else { continue };
            let name = &stored.config.name;

            if mark.role == Role::Copy {
                self.store().delete(name, self.unfinished(name)?).await?;
                continue;
            }

            self.retire(&stored).await?;
            let kept = if former.is_rehearsal {
                self.keep_rehearsed(&stored).await?
            } else {
                self.store().set_aside(name, mark, None).await?
            };
            info!(volume = name, kept, "a volume of another copy of the cluster is kept under another name");
        }

        for entry in self.store().trash_entries() {
            let mark = entry.stored.mark.map(|mark| Mark { id: 0, epoch: 0, ..mark });
            self.store().set_mark(&entry.stored.config.name, mark).await?;
        }
        Ok(())
    }

    /// Makes it an ordinary volume `NAME.rehearsal-N`, and answers that name.
    async fn keep_rehearsed(&self, stored: &Stored) -> Result<String, Fault> {
        let name = &stored.config.name;
        let mut names = (1..u32::MAX).map(|number| format!("{name:.MAX_STEM$}.rehearsal-{number}"));
        let kept = names.find(|kept| self.store().stored(kept).is_none()).unwrap_or_default();

        self.store().rename(name, &kept, None, Some([].into())).await?;
        Ok(kept)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(cluster_id: &str, node_id: &str, lineage: u64) -> Owner {
        Owner { cluster_id: cluster_id.into(), node_id: node_id.into(), lineage, is_rehearsal: false }
    }

    #[test]
    fn volumes_of_another_copy_count_only_on_a_node_that_has_survived() {
        let told = Told { owner: owner("shop", "two", 30), ancestors: vec![10, 20] };

        assert!(told.takes_volumes_of(&owner("shop", "spare", 30)));
        assert!(told.takes_volumes_of(&owner("shop", "spare", 20)));
        assert!(!told.takes_volumes_of(&owner("shop", "spare", 25)));
        assert!(told.takes_volumes_of(&owner("shop", "two", 25)));
    }

    #[test]
    fn an_unrelated_cluster_takes_all_volumes_but_those_of_a_rehearsal() {
        let told = Told { owner: owner("blog", "one", 30), ancestors: Vec::new() };

        assert!(told.takes_volumes_of(&owner("shop", "spare", 25)));
        assert!(!told.takes_volumes_of(&Owner { is_rehearsal: true, ..owner("shop", "spare", 25) }));
    }
}
