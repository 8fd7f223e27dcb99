//! Who belongs to the group: proposing a change of it, and carrying it out once it is committed.
//!
//! A change holds from the moment its entry is applied, and no other is proposed before that; so two groups that
//! follow each other always share a majority. A voter writes the commit index before it applies a change or tells
//! others of it. Otherwise it could forget the change in a crash, and wait for the vote of a member that has left for good.

use raft::eraftpb::{ConfState, Entry};

use super::Consensus;
use crate::codec::{decode_change, encode_change, is_change};
use crate::step::{Member, MemberChange, RaftOutput};

impl Consensus {
    /// Members of the group, for the snapshot of the applied state.
    pub fn voters(&self) -> ConfState {
        self.raw.raft.prs().conf().to_conf_state()
    }

    /// Everybody in the group; progress is known to the leader only.
    pub fn members(&self) -> Vec<Member> {
        let own = self.raw.raft.id;
        let voters = self.raw.raft.prs().conf().voters();
        let member = |(&id, progress): (&u64, &raft::Progress)| Member {
            id,
            voter: voters.contains(id),
            matched: progress.matched,
            // Raft clears its own flag once in each election timeout, until the member's next answer.
            active: id == own || progress.recent_active || self.heard.contains_key(&id),
        };
        let mut members: Vec<_> = self.raw.raft.prs().iter().map(member).collect();
        members.sort_by_key(|member| member.id);
        members
    }

    /// Counts one tick of silence for each member that was heard from.
    pub(super) fn forget_silent_members(&mut self) {
        for ticks in self.heard.values_mut() {
            *ticks += 1;
        }
        let timeout = self.raw.raft.election_timeout();
        self.heard.retain(|_, ticks| *ticks < timeout);
    }

    /// Proposes a change, unless it would leave nobody who votes.
    pub(super) fn change_members(&mut self, id: u64, change: MemberChange, out: &mut Vec<RaftOutput>) {
        let others = |member: u64| self.voters().voters.iter().any(|&voter| voter != member);
        let allowed = match change {
            MemberChange::Voter(_) => true,
            MemberChange::Learner(member) | MemberChange::Remove(member) => others(member),
        };
        self.append(&[id], out, |raw| {
            allowed && raw.propose_conf_change(Vec::new(), encode_change(change)).is_ok()
        });
    }

    /// Whether a committed entry is a change of the group, which is then carried out.
    pub(super) fn is_member_change(&mut self, entry: &Entry) -> bool {
        if !is_change(entry) {
            return false;
        }
        let applied = decode_change(entry)
            .map_err(|error| error.to_string())
            .and_then(|change| self.raw.apply_conf_change(&change).map_err(|error| error.to_string()));
        match applied {
            Ok(members) => tracing::debug!(voters = ?members.voters, learners = ?members.learners, "members"),
            // Every member says the same about it, so they still agree.
            Err(error) => tracing::error!(%error, "cannot apply a membership change"),
        }
        self.note_members();
        true
    }

    /// Remembers the newest member.
    pub(super) fn note_members(&mut self) {
        let newest = self.raw.raft.prs().iter().map(|(&id, _)| id).max();
        self.newest = self.newest.max(newest.unwrap_or_default());
    }

    /// Whether this id was a member and is none any more. One that is newer than all we know may have joined since.
    pub(super) fn was_removed(&self, id: u64) -> bool {
        id <= self.newest && self.raw.raft.prs().get(id).is_none()
    }
}
