//! Freezes the writers of volumes, and leaves a trace of it: an event, and a finding if it took long.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use agent_base::problems;
use agent_engine::volume::Stored;

use super::{ClusterVolumes, Fault, room};

/// From here on a freeze is a finding.
const LONG: Duration = Duration::from_secs(5);
/// A copy may be updated every second, so its freezes are events only from here on.
const NOTABLE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Backup,
    Snapshot,
    Deploy,
    Copy,
    Clone,
}

impl Purpose {
    fn text(self) -> &'static str {
        match self {
            Self::Backup => "a backup",
            Self::Snapshot => "a snapshot",
            Self::Deploy => "the snapshot before a deploy",
            Self::Copy => "a copy or a move",
            Self::Clone => "a clone or an export",
        }
    }
}

pub(crate) fn subject(volume: &str) -> String {
    format!("freeze of volume {volume}")
}

/// The option of `ctl volume convert` that gives a directory room for its data and as much again.
pub(crate) async fn size_option(stored: &Stored) -> String {
    if stored.is_image {
        return String::new();
    }
    let used = room::usage(&stored.data).await.allocated_bytes;
    format!(" --size {}g", used.saturating_mul(2).div_ceil(1 << 30).max(1))
}

impl ClusterVolumes {
    /// Reads volumes as they are at one instant.
    pub(super) async fn while_frozen<T>(
        &self,
        volumes: &[String],
        purpose: Purpose,
        read: impl Future<Output = T>,
    ) -> Result<T, Fault> {
        let _alone = if volumes.len() > 1 { Some(self.0.freezing.lock().await) } else { None };
        self.while_group_is_frozen(volumes, purpose, read).await
    }

    /// As [`ClusterVolumes::while_frozen`], for a caller that holds the lock `freezing`.
    pub(super) async fn while_group_is_frozen<T>(
        &self,
        volumes: &[String],
        purpose: Purpose,
        read: impl Future<Output = T>,
    ) -> Result<T, Fault> {
        let mut written = Vec::new();
        for name in volumes {
            if !self.writers(name).await.is_empty() {
                written.extend(self.store().stored(name));
            }
        }

        let mut began = None;
        let timed = async {
            began = Some(Instant::now());
            read.await
        };
        let outcome = self.0.engine.while_frozen(volumes, timed).await?;

        let lasted = began.map_or(Duration::ZERO, |began| began.elapsed());
        for stored in &written {
            self.record_freeze(stored, purpose, lasted).await;
        }
        outcome.ok_or_else(|| {
            Fault::interrupted("one of its containers was stopped or sent a signal meanwhile; try again")
        })
    }

    /// The IDs of the running containers that may write a volume.
    async fn writers(&self, volume: &str) -> BTreeSet<String> {
        let mut running = self.0.engine.running_with(volume).await;
        running
            .retain(|it| it.config.mounts.iter().any(|mount| mount.is_of_volume(volume) && !mount.read_only));
        running.into_iter().map(|container| container.id).collect()
    }

    /// Splits volumes so that no container writes those of two groups. Each group can then be thawed by itself.
    pub(super) async fn groups_by_writer(&self, volumes: &[String]) -> Vec<Vec<String>> {
        let mut groups: Vec<(Vec<String>, BTreeSet<String>)> = Vec::new();
        for name in volumes {
            let own = self.writers(name).await;
            let mut names = vec![name.clone()];
            let mut writers = own.clone();

            for (others, theirs) in groups.extract_if(.., |(_, theirs)| !theirs.is_disjoint(&own)) {
                names.extend(others);
                writers.extend(theirs);
            }
            groups.push((names, writers));
        }
        groups.into_iter().map(|(names, _)| names).collect()
    }

    async fn record_freeze(&self, stored: &Stored, purpose: Purpose, lasted: Duration) {
        let name = &stored.config.name;
        self.remember(name, |memory| memory.last_freeze = lasted);
        if purpose != Purpose::Copy || lasted >= NOTABLE {
            let tells_controllers = self.0.knows_reflinks.load(Ordering::Relaxed) && stored.mark.is_some();
            self.store().announce_freeze(stored, lasted, purpose.text(), tells_controllers).await;
        }

        // A freeze that comes again by a schedule is a finding until one has been short.
        let has_snapshots = stored.can_have_snapshots();
        let comes_again = purpose == if has_snapshots { Purpose::Copy } else { Purpose::Backup };
        if lasted < LONG || stored.snapshots().are_subvolumes() {
            if comes_again {
                problems::clear(&subject(name));
            }
            return;
        }

        let size = size_option(stored).await;
        let remedy = if has_snapshots {
            format!(
                "if it has very many files, btrfs is quicker: ctl volume convert {name} --filesystem btrfs{size}"
            )
        } else {
            format!("with snapshots it takes a moment: ctl volume convert {name}{size}")
        };
        let summary = format!(
            "{} froze the writers of volume {name} for {} s; {remedy}",
            purpose.text(),
            lasted.as_secs()
        );
        if comes_again && stored.mark.is_some() {
            problems::set(&subject(name), [summary]);
        } else {
            problems::incident(&subject(name), summary);
        }
    }
}
