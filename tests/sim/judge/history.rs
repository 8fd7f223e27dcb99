//! A cluster volume has one history. Every write has a number and a predecessor, so the content of a volume is the number of
//! its last write, and one content includes another if it descends from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use controller_core::command::VolumeChange;
use controller_core::object::volume::{Pending, Volume};
use controller_core::volume::cluster::failover;
use controller_core::volume::cluster::group::Groups;
use controller_core::{Change, Command, State};

use crate::world::Broken;

/// The number of the last write; 0: empty.
pub(crate) type Content = usize;

/// Name, ID and epoch of a cluster volume.
pub(crate) type Epoch = (String, u64, u64);

/// How an epoch ended, by the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Moved,
    /// Without a lease, whoever asked for it has accepted that the old holder may go on.
    FailedOver {
        is_leased: bool,
    },
    Removed,
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Histories {
    /// The predecessor of each write, from write 1.
    parents: Vec<Content>,
    /// What the holder of each epoch has.
    last: BTreeMap<Epoch, Content>,
    ends: BTreeMap<Epoch, End>,
    /// By the names of volume and snapshot.
    snapshots: BTreeMap<(String, String), Content>,
}

impl Histories {
    fn includes(&self, mut content: Content, other: Content) -> bool {
        while content > other {
            content = self.parents[content - 1];
        }
        content == other
    }

    /// A command has turned one state into the next. Answers what has happened to volumes.
    pub(super) fn applied(
        &mut self,
        before: &State,
        after: &State,
        command: &Command,
    ) -> Result<Vec<&'static str>, Broken> {
        let is_report = matches!(command, Command::ChangeVolume { change, .. } if matches!(**change, VolumeChange::Report { .. }));
        let mut events = Vec::new();
        for old in before.volumes() {
            if old.is_known_empty() && self.last.get(&epoch_of(old)).is_some_and(|content| *content != 0) {
                return Err(Broken::new("a failover leaves no data behind", &old.name));
            }
            let (end, event) = match after.volume(&old.name).filter(|new| new.id == old.id) {
                None if old.fence().is_some() && old.is_known_empty() => {
                    (End::FailedOver { is_leased: false }, "empty volumes left behind")
                }
                None => (End::Removed, "volumes removed"),
                Some(new) if new.epoch == old.epoch => continue,
                Some(_) if is_report => (End::Moved, "volumes moved"),
                Some(new) => {
                    check_failover(before, old, new)?;
                    let is_leased = old.options.failover.is_some() && old.revision.is_applied();
                    (
                        End::FailedOver { is_leased },
                        if is_leased { "failovers with a lease" } else { "failovers by hand" },
                    )
                }
            };
            self.ends.insert(epoch_of(old), end);
            events.push(event);
        }
        check_instant(after, command)?;
        check_reports(before, after, command)?;
        let is_changed = |new: &&Arc<Volume>| before.cluster_volume(&new.name) != Some(*new);
        after.cluster_volumes().filter(is_changed).try_for_each(|volume| self.check_copies(volume))?;
        Ok(events)
    }

    /// A holder takes a snapshot.
    pub(crate) fn snapshot(&mut self, volume: &str, name: &str, content: Content) {
        self.snapshots.insert((volume.to_owned(), name.to_owned()), content);
    }

    /// Every copy that could take over has an earlier state of what the holder has, or is about to have.
    fn check_copies(&self, volume: &Volume) -> Result<(), Broken> {
        let content = |snapshot: &String| self.snapshots.get(&(volume.name.clone(), snapshot.clone()));
        let promoted = match volume.pending() {
            Some(Pending::Promote { snapshot, .. }) => content(snapshot),
            _ => None,
        };
        let Some(live) = self.last.get(&epoch_of(volume)).or(promoted) else { return Ok(()) };
        let mut snapshots = volume.copies.values().map(|copy| &copy.snapshot);
        match snapshots.find(|name| content(name).is_some_and(|copied| !self.includes(*live, *copied))) {
            Some(name) => {
                Err(Broken::new("a volume has one history", format!("{} counts on {name}", volume.name)))
            }
            None => Ok(()),
        }
    }

    /// A container writes to a volume with this content; answers the new one.
    pub(crate) fn write(&mut self, epoch: Option<Epoch>, content: Content) -> Result<Content, Broken> {
        self.parents.push(content);
        let Some(epoch) = epoch else { return Ok(self.parents.len()) };
        match self.ends.get(&epoch) {
            Some(End::Moved) => {
                Err(Broken::new("nobody writes where a volume has left", format!("{epoch:?}")))
            }
            Some(End::FailedOver { is_leased: true }) => Err(Broken::new(
                "a lease has ended before a copy takes over",
                format!("{epoch:?} is written"),
            )),
            _ => {
                self.last.insert(epoch, self.parents.len());
                Ok(self.parents.len())
            }
        }
    }

    /// A node makes this content the live data; `None` is of no instant.
    pub(crate) fn begins(&mut self, epoch: Epoch, content: Option<Content>) -> Result<(), Broken> {
        let (name, id, number) = epoch.clone();
        let earlier = self.last.range((name.clone(), id, 0)..epoch.clone()).next_back();
        let what = format!("{epoch:?} begins with write {content:?}, after {earlier:?}");
        let content =
            content.ok_or_else(|| Broken::new("a volume begins with the data of one instant", &what))?;
        if let Some(((.., from), last)) = earlier {
            let has_moved = |number: u64| self.ends.get(&(name.clone(), id, number)) == Some(&End::Moved);
            if (*from..number).all(has_moved) && content != *last {
                return Err(Broken::new("a move loses no write", what));
            }
            if !self.includes(*last, content) {
                return Err(Broken::new("a volume has one history", what));
            }
        }
        self.last.insert(epoch, content);
        Ok(())
    }

    /// A node deletes what it had as the holder.
    pub(crate) fn deletes(&self, epoch: &Epoch) -> Result<(), Broken> {
        match self.ends.get(epoch) {
            Some(End::Moved | End::Removed) => Ok(()),
            _ => Err(Broken::new("what a lost node wrote is kept", format!("{epoch:?} is deleted"))),
        }
    }
}

fn epoch_of(volume: &Volume) -> Epoch {
    (volume.name.clone(), volume.id, volume.epoch)
}

/// A failover that nobody has asked for keeps to the volume's options.
fn check_failover(before: &State, old: &Volume, new: &Volume) -> Result<(), Broken> {
    if old.fence().is_some_and(|fence| fence.to.is_some()) {
        return Ok(());
    }
    let Some(policy) = &old.options.failover else {
        return Err(Broken::new("with on-loss: wait a volume waits for its node", &old.name));
    };
    let lost_at = old.node().and_then(|id| before.node(&id)).and_then(|node| node.lost_at());
    let copy = new.node().and_then(|id| old.copies.get(&id));
    match lost_at.zip(copy).map(|(lost_at, copy)| lost_at.since(copy.as_of)) {
        Some(loss) if loss > policy.max_loss => {
            Err(Broken::new("no failover loses more than max-loss", format!("{} loses {loss:?}", old.name)))
        }
        _ => Ok(()),
    }
}

/// What reports make of the records is judged at once, since few of them are followed by a failover.
fn check_reports(before: &State, after: &State, command: &Command) -> Result<(), Broken> {
    let Command::ChangeVolume { change, .. } = command else { return Ok(()) };
    let VolumeChange::Report { reports, .. } = &**change else { return Ok(()) };
    let Some(report) = reports.iter().find(|it| before.volume(&it.name) != after.volume(&it.name)) else {
        return Ok(());
    };
    if reports.iter().all(|it| before.volume(&it.name).is_some_and(|known| known.epoch != it.epoch)) {
        return Err(Broken::new("a report of another epoch changes nothing", &report.name));
    }
    for group in Groups::of(after).iter().filter(|group| group.names.len() > 1) {
        let Ok(best) = failover::best(after, group, None, after.time()) else { continue };
        let copies = failover::needed(after, group)
            .filter_map(|name| after.cluster_volume(name)?.copies.get(&best.to.id));
        if copies.map(|copy| &copy.snapshot).collect::<BTreeSet<_>>().len() > 1 {
            return Err(Broken::new(
                "the volumes of a task fail over to one instant",
                group.names.join(", "),
            ));
        }
    }
    Ok(())
}

fn check_instant(after: &State, command: &Command) -> Result<(), Broken> {
    let Command::Plan(plan) = command else { return Ok(()) };
    for change in &plan.changes {
        let Change::Volume(change) = change else { continue };
        let VolumeChange::FailOver { volumes, to, .. } = &**change else { continue };
        let moved = volumes.iter().filter_map(|(name, _)| after.cluster_volume(name));
        let mut snapshots =
            moved.filter(|volume| volume.node() == Some(*to)).filter_map(|volume| match volume.pending() {
                Some(Pending::Promote { snapshot, .. }) => Some(snapshot),
                _ => None,
            });
        if snapshots.next().is_some_and(|first| snapshots.any(|other| other != first)) {
            return Err(Broken::new(
                "the volumes of a task fail over to one instant",
                format!("{volumes:?}"),
            ));
        }
    }
    Ok(())
}
