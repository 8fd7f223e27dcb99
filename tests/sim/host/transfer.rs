//! A node fetches a group of volumes from their holder, for a copy or a move. A round reads the source in one moment and
//! reaches the disk in a later one.

use agent_task::volume::{self as rules, Step};
use proto::v1::volume_assignment::Role;
use proto::v1::volume_report::Kind;
use proto::v1::{VolumeAssignment, VolumeReport};

use super::cluster_volume::{Access, Mark, report};
use super::volumes::Data;
use crate::network::Place;
use crate::plan::Fault;
use crate::queue::{MS, SECOND, Time};
use crate::world::World;

/// How long tasks stay stopped for a source that cannot be reached. Shorter than the product's, so that it happens.
const MAX_SILENCE: Time = 2 * SECOND;

/// What is kept from round to round.
#[derive(Debug, Default)]
pub(super) struct Puller {
    /// The assignment that the rest belongs to.
    of: VolumeAssignment,
    /// Read, and not yet on the disk.
    under_way: Option<Round>,
    /// On the disk.
    done: Option<Round>,
    silent_since: Option<Time>,
}

#[derive(Debug, Clone)]
struct Round {
    began: Time,
    epoch: u64,
    snapshot: String,
    /// For each volume, and whether it is an image.
    data: Vec<(Data, bool)>,
}

impl World {
    /// One turn of a copy; the first of a group acts for all.
    pub(super) fn pull(&mut self, host: usize, first: &VolumeAssignment) {
        let machine = &mut self.hosts[host];
        let Some(agent) = &mut machine.agent else { return };
        let members = first.group.iter().filter_map(|name| agent.volumes.assigned.get(name));
        let group: Vec<VolumeAssignment> = members.filter(|it| it.role() == Role::Copy).cloned().collect();
        let known = agent.volumes.pullers.remove(&first.name);
        let is_prepared = |it: &VolumeAssignment| rules::step(machine.on_disk(&it.name), it) == Step::Done;
        if group.first() != Some(first) || !first.is_holder_ready || !group.iter().all(is_prepared) {
            return;
        }
        let is_current = |puller: &Puller| {
            let mut rounds = puller.under_way.iter().chain(&puller.done);
            rules::is_same_transfer(first, &puller.of) && rounds.all(|round| round.data.len() == group.len())
        };
        let mut puller =
            known.filter(is_current).unwrap_or_else(|| Puller { of: first.clone(), ..Puller::default() });
        let reports = self.turn(host, &group, &mut puller);
        if let Some(agent) = &mut self.hosts[host].agent {
            agent.volumes.pullers.insert(first.name.clone(), puller);
        }
        let is_synced = reports.first().is_some_and(|report| report.kind() == Kind::Synced);
        if is_synced && self.now < self.plan.calm_from && self.rng.percent(15) {
            self.die_after_last_pass(host, first, &reports);
        } else if !reports.is_empty() {
            self.report_volumes(host, reports);
        }
    }

    /// The target of a move dies while its reports of the last pass are stuck, and at first cannot reach the source again.
    fn die_after_last_pass(&mut self, host: usize, assigned: &VolumeAssignment, reports: &[VolumeReport]) {
        for _ in 0..4 {
            let delay = self.rng.between(5 * SECOND, 12 * SECOND);
            self.report_volumes_after(delay, host, reports.to_vec());
        }
        self.strike_now(Fault::KillAgent(host), 0);
        if let Some(source) = self.holder_of(assigned) {
            self.strike_now(Fault::Cut(vec![(Place::Host(host), Place::Host(source))]), 3 * MAX_SILENCE);
        }
    }

    fn turn(&mut self, host: usize, group: &[VolumeAssignment], puller: &mut Puller) -> Vec<VolumeReport> {
        let first = &group[0];
        let all = |kind: Kind| group.iter().map(move |member| report(member, kind));
        let is_final = rules::is_sealed(first);
        let holder = self.holder_of(first).map(|source| &self.hosts[source]);
        let is_refused = |member: &VolumeAssignment| {
            let held = holder.and_then(|holder| {
                Some((holder, holder.agent.as_ref()?.volumes.assigned.get(&member.name)?))
            });
            held.is_some_and(|(holder, held)| {
                matches!(rules::step(holder.on_disk(&held.name), held), Step::Refuse(_))
            })
        };
        if self.hosts[host].full || group.iter().any(is_refused) {
            let kind = if first.r#move.is_some() { Kind::MoveFailed } else { Kind::Copied };
            return all(kind)
                .map(|report| VolumeReport { error: "it cannot be fetched".to_owned(), ..report })
                .collect();
        }
        if let Some(round) = puller.under_way.take_if(|_| self.rng.percent(60)) {
            self.store(host, group, &round, is_final);
            puller.done = Some(round);
        }
        let is_due =
            |done: &Round| first.r#move.is_none() && self.now >= done.began + first.copy_interval_ms * MS;
        if puller.under_way.is_none() && puller.done.as_ref().is_none_or(is_due) {
            puller.under_way = self.open(host, group, is_final);
            let silent_since = *puller.silent_since.get_or_insert(self.now);
            if puller.under_way.is_none() && is_final && self.now > silent_since + MAX_SILENCE {
                return all(Kind::Interrupted).collect();
            }
        }
        let Some(done) = &puller.done else { return Vec::new() };
        let with_snapshot = |(report, (_, is_image)): (VolumeReport, &(Data, bool))| VolumeReport {
            snapshot: if *is_image { done.snapshot.clone() } else { String::new() },
            age_ms: (self.now - done.began) / MS,
            ..report
        };
        let kind = match &first.r#move {
            Some(_) if is_final => Kind::Synced,
            Some(moving) if !moving.is_precopied => Kind::Precopied,
            None if group.iter().any(|it| it.snapshot != done.snapshot || !it.error.is_empty()) => {
                Kind::Copied
            }
            _ => return Vec::new(),
        };
        all(kind).zip(&done.data).map(with_snapshot).collect()
    }

    fn holder_of(&self, assigned: &VolumeAssignment) -> Option<usize> {
        self.hosts.iter().position(|host| host.node.to_string() == assigned.holder_id)
    }

    /// What the holder gives, if it can be reached and admits the caller.
    fn open(&mut self, host: usize, group: &[VolumeAssignment], is_final: bool) -> Option<Round> {
        let caller = self.hosts[host].node.to_string();
        let source = self.holder_of(&group[0])?;
        let holder = &self.hosts[source];
        let is_reached =
            holder.asleep_until <= self.now && self.network.connects(Place::Host(host), Place::Host(source));
        let duties = &holder.agent.as_ref().filter(|_| is_reached)?.volumes;
        let mut data = Vec::new();
        for member in group {
            let name = &member.name;
            let held =
                duties.assigned.get(name).filter(|held| rules::is_usable(holder.on_disk(name), held))?;
            let volume = holder.volumes.get(name)?;
            let is_still = volume.mark?.access == Access::Sealed && !holder.uses(name);
            if !rules::admits(held, &caller, &rules::claim(member, is_final)) || is_final && !is_still {
                return None;
            }
            data.push((volume.data.clone(), volume.is_image));
        }
        let earlier =
            group.iter().filter_map(|member| Some(holder.volumes.get(&member.name)?.snapshot_epoch));
        let epoch = group.iter().map(|member| member.epoch).chain(earlier).max()?;
        let snapshot = format!("{epoch:08}-{:014}", self.now);
        for (member, (data, _)) in group.iter().zip(&data) {
            self.judge.histories.snapshot(&member.name, &snapshot, data.content);
            self.hosts[source].volumes.get_mut(&member.name)?.snapshot_epoch = epoch;
        }
        // The source of a move stays a copy, with its last snapshot.
        for (member, (data, _)) in group.iter().zip(&data).filter(|(_, (_, is_image))| is_final && *is_image)
        {
            self.hosts[source]
                .volumes
                .get_mut(&member.name)?
                .snapshots
                .insert(snapshot.clone(), data.clone());
        }
        Some(Round { began: self.now, epoch, snapshot, data })
    }

    fn store(&mut self, host: usize, group: &[VolumeAssignment], round: &Round, is_final: bool) {
        for (member, (data, is_image)) in group.iter().zip(&round.data) {
            let volume = self.hosts[host].volumes.entry(member.name.clone()).or_default();
            volume.mark = Some(Mark::new(member, Access::Copy));
            volume.is_image = *is_image;
            volume.snapshot_epoch = round.epoch;
            if *is_image {
                let may_be_promoted =
                    |name: &str| member.copy_interval_ms != 0 && rules::copy_keeps(name, &member.snapshot);
                volume.snapshots.retain(|name, _| is_final || may_be_promoted(name));
                volume.snapshots.insert(round.snapshot.clone(), data.clone());
            } else {
                volume.data = data.clone();
                // Files change while they are read.
                volume.is_torn = !is_final;
            }
        }
    }
}
