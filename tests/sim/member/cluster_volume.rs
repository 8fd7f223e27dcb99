//! What a controller does for cluster volumes outside of its decisions: takes reports, renews leases, and starts the moves
//! and failovers that people ask for.

use controller_consensus::RaftInput;
use controller_core::command::VolumeChange;
use controller_core::volume::cluster::group::Groups;
use controller_core::volume::cluster::{self, failover, moves};
use controller_core::{Command, NodeId, State, Timestamp, try_apply};
use proto::v1::VolumeReport;

use super::{Purpose, Reader};
use crate::event::Event;
use crate::host::cluster_volume::Renewal;
use crate::network::Place;
use crate::people::cluster_volume::VolumeWish;
use crate::queue::MS;
use crate::world::{Broken, World};

impl World {
    /// Reports of a node arrive. What is no news is not written.
    pub(crate) fn take_volume_reports(
        &mut self,
        member: usize,
        node: NodeId,
        reports: Vec<VolumeReport>,
    ) -> Result<(), Broken> {
        let at = self.clock(member);
        let Some(process) = self.members[member].process.as_ref().filter(|one| one.standing.leading) else {
            return Ok(());
        };
        let reports = controller_volumes::convert::volume_reports(reports)
            .map_err(|error| Broken::new("an agent's report is understood", error))?;
        let command = Command::ChangeVolume { change: Box::new(VolumeChange::Report { node, reports }), at };
        match try_apply(&mut process.state.clone(), &command) {
            Ok(events) if !events.is_empty() => self.propose(member, &command, Purpose::Decision),
            _ => Ok(()),
        }
    }

    /// A node asks for its leases. The answer waits until a majority has confirmed the leader.
    pub(crate) fn renew_leases(&mut self, member: usize, renewal: Renewal) -> Result<(), Broken> {
        let Some(process) = self.members[member].process.as_mut().filter(|one| one.standing.leading) else {
            return Ok(());
        };
        process.next_proposal += 1;
        let id = process.next_proposal;
        process.reads.insert(id, Reader::Node(renewal));
        self.feed(member, RaftInput::Read { id })
    }

    /// It has.
    pub(super) fn grant_leases(&mut self, member: usize, state: &State, mut renewal: Renewal) {
        renewal.leases.retain_mut(|asked| {
            let lease = cluster::lease(state, &renewal.node, &asked.name, asked.id, asked.epoch);
            asked.lease_ms =
                lease.and_then(|lease| u64::try_from(lease.as_millis()).ok()).unwrap_or_default();
            lease.is_some()
        });
        if self.network.connects(Place::Member(member), Place::Host(renewal.host)) {
            self.queue.put(self.now + MS + self.network.delay(&mut self.rng), Event::Leases(renewal));
        }
    }
}

/// The command for what a person wants of a volume.
pub(super) fn plan(state: &State, name: String, wish: VolumeWish, at: Timestamp) -> Result<Command, String> {
    let groups = Groups::of(state);
    let group = moves::group_of(state, &groups, &name).map_err(Option::unwrap_or_default)?;
    let change = match wish {
        VolumeWish::Move(to, limits) => {
            moves::start(state, &group, state.node(&to).ok_or("no such node")?, limits)?
        }
        VolumeWish::FailOver(to) => {
            let to = Some(failover::best(state, &group, to, at)?.to.id);
            VolumeChange::Fence { volumes: group.names, from: group.node, to }
        }
        VolumeWish::CancelMove => {
            let moving = state.cluster_volume(&name).and_then(|volume| volume.moving());
            let attempt = moving.ok_or("it is not being moved")?.attempt;
            VolumeChange::AbortMove { name, attempt, reason: "it was cancelled".to_owned() }
        }
    };
    Ok(Command::ChangeVolume { change: Box::new(change), at })
}
