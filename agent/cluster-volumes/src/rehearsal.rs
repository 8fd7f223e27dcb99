//! The volumes of a rehearsal have the IDs of the real ones, and look newer. So the host records that they are a
//! rehearsal's, and takes their IDs away before it works for any other cluster.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_base::problems;
use agent_engine::volume::{Mark, Role, Stored};
use parking_lot::Mutex;
use proto::v1::VolumeAssignments;
use tracing::info;

use super::{ClusterVolumes, Fault};

/// In the agent's data directory. It holds the rehearsal's lineage.
const FILE_NAME: &str = "rehearsal";
const RETRY: Duration = Duration::from_secs(1);
/// Leaves room in a volume's name for the suffix.
const MAX_STEM: usize = 200;

/// Which rehearsal the volumes belong to, and which cluster the node does.
#[derive(Debug)]
pub(crate) struct Rehearsal {
    file: PathBuf,
    /// The cluster's lineage, and whether that is a rehearsal. `None` until a controller has said.
    told: Mutex<Option<(u64, bool)>>,
}

impl Rehearsal {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { file: data_dir.join(FILE_NAME), told: Mutex::default() }
    }

    /// The lineage of the rehearsal whose volumes the host has; 0 if it has none.
    pub(crate) fn on_disk(&self) -> u64 {
        std::fs::read_to_string(&self.file).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
    }

    pub(crate) fn tell(&self, told: &VolumeAssignments) {
        *self.told.lock() = Some((told.lineage, told.is_rehearsal));
    }

    fn record(&self, lineage: u64) -> io::Result<()> {
        disk::replace_file(&self.file, lineage.to_string().as_bytes())
    }
}

impl ClusterVolumes {
    /// Returns when the disk has no volumes of another cluster's rehearsal, and says whether those to come are of one.
    pub(super) async fn settle_rehearsal(&self) {
        loop {
            match self.try_settle_rehearsal().await {
                Ok(()) => return problems::clear(FILE_NAME),
                Err(Fault::Busy(_)) => {}
                Err(fault) => {
                    problems::failed(FILE_NAME, "cannot keep the volumes of a rehearsal apart", &fault);
                }
            }
            tokio::time::sleep(RETRY).await;
        }
    }

    async fn try_settle_rehearsal(&self) -> Result<(), Fault> {
        let rehearsal = &self.0.rehearsal;
        let Some((lineage, is_rehearsal)) = *rehearsal.told.lock() else { return Ok(()) };
        let recorded = rehearsal.on_disk();

        if recorded != 0 && recorded != lineage {
            for stored in self.store().marked().iter().filter(|it| it.mark.is_some_and(|mark| mark.id != 0)) {
                self.disown_rehearsed(stored).await?;
            }
            for entry in self.store().trash_entries() {
                let mark = entry.stored.mark.map(|mark| Mark { id: 0, epoch: 0, ..mark });
                self.store().set_mark(&entry.stored.config.name, mark).await?;
            }
        }

        let wanted = if is_rehearsal { lineage } else { 0 };
        if recorded != wanted {
            rehearsal
                .record(wanted)
                .map_err(|error| Fault::refused(format!("{}: {error}", rehearsal.file.display())))?;
        }
        Ok(())
    }

    /// Live data becomes an ordinary volume `NAME.rehearsal-N`, and a copy is deleted.
    async fn disown_rehearsed(&self, stored: &Stored) -> Result<(), Fault> {
        let name = &stored.config.name;
        if stored.mark.is_some_and(|mark| mark.role == Role::Copy) {
            return Ok(self.store().delete(name, self.unfinished(name)?).await?);
        }

        self.retire(stored).await?;
        let mut names = (1..u32::MAX).map(|number| format!("{name:.MAX_STEM$}.rehearsal-{number}"));
        let kept = names.find(|kept| self.store().stored(kept).is_none()).unwrap_or_default();
        self.store().rename(name, &kept, None, Some([].into())).await?;
        info!(volume = name, kept, "the volume of a rehearsal is kept under another name");
        Ok(())
    }
}
