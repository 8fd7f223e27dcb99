//! The next step from the group as it is to the group as the State wants it. Pure.

use std::collections::BTreeSet;

use controller_consensus::{Member, MemberChange};
use controller_core::{Standing, State};

/// A learner that lacks fewer entries than this gets its vote: it catches up while the change is under way.
const CLOSE: u64 = 100;
/// Fewer live voters than this are not made fewer still because one is dead: the group would gain nothing.
const ENOUGH: usize = 3;

/// The leader's next change of the Raft group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Change Raft's group.
    Change(MemberChange),
    /// Hand the leadership over, to be changed by the next leader.
    Transfer(u64),
    /// Take a dead voter out of the State.
    Forget(u64),
}

/// The input for choosing a step.
#[derive(Debug)]
pub struct View<'a> {
    /// This controller, which leads.
    pub own: u64,
    /// Who is to belong to the group, by number.
    pub wanted: &'a [(u64, Standing)],
    /// Who does.
    pub members: &'a [Member],
    /// Index of the last entry of the log.
    pub last: u64,
    /// Who has been silent for too long.
    pub dead: &'a BTreeSet<u64>,
}

impl View<'_> {
    /// The next step; none when the group is as it should be, or cannot be changed safely now.
    #[must_use]
    pub fn step(&self) -> Option<Step> {
        // Before anybody is in the State, the State cannot say who belongs to the group.
        self.wanted.first()?;
        let steps = self.members.iter().filter_map(|member| self.leave(member));
        steps
            .chain(self.wanted.iter().filter_map(|&(number, standing)| self.enter(number, standing)))
            .next()
            .or_else(|| self.forget())
    }

    /// A member that is to leave, or to lose its vote.
    fn leave(&self, member: &Member) -> Option<Step> {
        let wanted = self.wanted.iter().find(|(number, _)| *number == member.id);
        let change = match wanted {
            Some((_, Standing::Voter)) => return None,
            Some((_, Standing::Learner)) if !member.voter => return None,
            Some((_, Standing::Learner)) => MemberChange::Learner(member.id),
            None => MemberChange::Remove(member.id),
        };
        if member.id == self.own {
            return successor(self.members, self.own).map(Step::Transfer);
        }
        (!member.voter || is_safe_without(self.members, member.id)).then_some(Step::Change(change))
    }

    /// A controller that is to join, or to get a vote.
    fn enter(&self, number: u64, standing: Standing) -> Option<Step> {
        match self.members.iter().find(|member| member.id == number) {
            None => Some(Step::Change(MemberChange::Learner(number))),
            Some(member) => {
                // Raft takes a new member for active; one that never answered would cost the majority.
                let answers = member.active && member.matched > 0;
                let ready = !member.voter && answers && member.matched + CLOSE > self.last;
                (standing == Standing::Voter && ready).then_some(Step::Change(MemberChange::Voter(number)))
            }
        }
    }

    /// A dead voter, where enough live ones are left.
    fn forget(&self) -> Option<Step> {
        let live = self.members.iter().filter(|member| member.voter && member.active).count();
        let voters = self.members.iter().filter(|member| member.voter && !member.active);
        let mut dead = voters.filter(|member| self.dead.contains(&member.id));
        dead.next().filter(|_| live >= ENOUGH).map(|member| Step::Forget(member.id))
    }
}

/// Whether a controller was removed, so that the others take nothing from it any more. Until Raft's group has changed too
/// they do: its vote may be needed for that.
#[must_use]
pub fn is_over_for(number: u64, state: &State, members: &[Member]) -> bool {
    state.controller_left(number) && members.iter().all(|member| member.id != number)
}

/// Whether the voters without this one have a majority that answers.
#[must_use]
pub fn is_safe_without(members: &[Member], number: u64) -> bool {
    let rest = members.iter().filter(|member| member.voter && member.id != number);
    let (count, live) =
        rest.fold((0, 0), |(count, live), member| (count + 1, live + usize::from(member.active)));
    live > count / 2
}

/// Who should lead instead of this one: the live voter with the longest log.
#[must_use]
pub fn successor(members: &[Member], own: u64) -> Option<u64> {
    let others = members.iter().filter(|member| member.voter && member.active && member.id != own);
    others.max_by_key(|member| member.matched).map(|member| member.id)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `1` a voter, `l1` a learner, `n1` one that never answered, `-1` a voter that is silent.
    fn members(text: &str) -> Vec<Member> {
        let member = |word: &str| Member {
            id: word.trim_start_matches(['l', 'n', '-']).parse().unwrap(),
            voter: !word.starts_with(['l', 'n']),
            matched: if word.starts_with('n') { 0 } else { 1_000 },
            active: !word.starts_with('-'),
        };
        text.split_whitespace().map(member).collect()
    }

    fn step(wanted: &str, have: &str, dead: &[u64]) -> Option<Step> {
        let standing = |learner| if learner { Standing::Learner } else { Standing::Voter };
        let wanted: Vec<_> = members(wanted).iter().map(|m| (m.id, standing(!m.voter))).collect();
        let members = members(have);
        let dead = dead.iter().copied().collect();
        View { own: 1, wanted: &wanted, members: &members, last: 50, dead: &dead }.step()
    }

    #[test]
    fn one_change_at_a_time_and_none_that_costs_the_majority() {
        use MemberChange::{Learner, Remove, Voter};
        use Step::{Change, Forget, Transfer};
        let table: [(&str, &str, &[u64], Option<Step>); 17] = [
            ("1", "1", &[], None),
            ("1 2 3", "1", &[], Some(Change(Learner(2)))),
            ("1 2 3", "1 l2", &[], Some(Change(Voter(2)))),
            ("1 2", "1 n2", &[], None),
            ("1 2 3", "1 2", &[], Some(Change(Learner(3)))),
            ("1 2 3", "1 l2 l3", &[], Some(Change(Voter(2)))),
            ("1 2 l3", "1 2 l3", &[], None),
            ("1 l2 3", "1 2 3", &[], Some(Change(Learner(2)))),
            ("1 2", "1 2 3", &[], Some(Change(Remove(3)))),
            // Without 2 there would be 1 and a dead 3.
            ("1 3", "1 2 -3", &[], None),
            ("1 2", "1 2 -3", &[], Some(Change(Remove(3)))),
            ("l1 2 3", "1 2 3", &[], Some(Transfer(3))),
            ("2 3", "1 2 3", &[], Some(Transfer(3))),
            // Nobody is in the State yet: nobody is removed for that.
            ("", "1 2 3", &[], None),
            ("1 2 3", "1 2 -3", &[3], None),
            ("1 2 3 4", "1 2 3 -4", &[], None),
            ("1 2 3 4", "1 2 3 -4", &[4], Some(Forget(4))),
        ];
        for (wanted, have, dead, expected) in table {
            assert_eq!(step(wanted, have, dead), expected, "from {have} to {wanted}");
        }
    }

    #[test]
    fn a_learner_gets_its_vote_when_it_has_the_log() {
        let mut members = members("1 l2");
        members[1].matched = 500;
        let wanted = [(1, Standing::Voter), (2, Standing::Voter)];
        let view = View { own: 1, wanted: &wanted, members: &members, last: 1_000, dead: &BTreeSet::new() };
        assert_eq!(view.step(), None);
    }
}
