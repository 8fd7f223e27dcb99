//! Joining, leaving, handing over, and reading what is committed.

use controller_consensus::{MemberChange, RaftInput};

use crate::world::{World, change, proposal};

/// Three voters with a leader.
fn group() -> (World, u64) {
    let mut world = World::new(3);
    world.run(30);
    let leader = world.leader().expect("elected");
    (world, leader)
}

fn members(world: &mut World, id: u64) -> (Vec<u64>, Vec<u64>) {
    let voters = world.voter(id).driver.as_ref().expect("runs").voters();
    (voters.voters.to_vec(), voters.learners.to_vec())
}

#[test]
fn a_group_of_one_grows_to_three_and_outlives_its_founder() {
    let mut world = World::new(1);
    world.run(3);
    (1..=20).for_each(|number| world.propose(1, number));
    world.snapshot(1);
    (21..=30).for_each(|number| world.propose(1, number));
    for id in [2, 3] {
        world.join(id);
        world.change(1, 100 + id, MemberChange::Learner(id));
        world.run(10);
        assert!(!world.voter(id).standing.leading);
        world.change(1, 200 + id, MemberChange::Voter(id));
        world.run(10);
    }
    assert_eq!(members(&mut world, 3), (vec![1, 2, 3], vec![]));
    world.crash(1);
    world.run(60);
    let leader = world.leader().expect("the others go on");
    world.propose(leader, 31);
    world.run(3);
    let expected: Vec<_> = (1..=31).map(change).collect();
    assert_eq!(world.voter(5 - leader).applied, expected);
}

#[test]
fn a_learner_has_no_vote() {
    let (mut world, leader) = group();
    world.join(4);
    world.change(leader, 1, MemberChange::Learner(4));
    world.run(5);
    let other = leader % 3 + 1;
    world.crash(other);
    world.crash(other % 3 + 1);
    world.run(60);
    assert_eq!(world.leader(), None, "one voter of three, whatever learners say");
    world.start(other);
    world.run(80);
    assert!(world.leader().is_some_and(|leader| leader != 4));
}

#[test]
fn members_are_remembered_over_a_restart_with_and_without_a_snapshot() {
    let (mut world, leader) = group();
    world.join(4);
    world.change(leader, 1, MemberChange::Learner(4));
    world.run(5);
    world.change(leader, 2, MemberChange::Voter(4));
    world.run(5);
    let removed = leader % 3 + 1;
    world.change(leader, 3, MemberChange::Remove(removed));
    world.run(5);
    world.propose(leader, 1);
    world.run(5);
    let expected = members(&mut world, leader);
    assert!(!expected.0.contains(&removed) && expected.0.len() == 3, "{expected:?}");
    for _ in 0..2 {
        for id in expected.0.clone() {
            world.crash(id);
            world.start(id);
        }
        world.run(80);
        for id in expected.0.clone() {
            assert_eq!(members(&mut world, id), expected, "member {id}");
            world.snapshot(id);
        }
    }
}

#[test]
fn the_last_voter_leads_after_a_crash_that_follows_the_removal_of_the_other() {
    let mut world = World::new(2);
    world.run(30);
    let leader = world.leader().expect("elected");
    world.change(leader, 1, MemberChange::Remove(3 - leader));
    world.run(5);

    world.crash(3 - leader);
    world.crash(leader);
    world.start(leader);
    world.run(80);
    assert_eq!(world.leader(), Some(leader));
}

fn is_active(world: &mut World, leader: u64, id: u64) -> bool {
    let members = world.voter(leader).driver.as_ref().expect("runs").members();
    members.iter().any(|member| member.id == id && member.active)
}

#[test]
fn a_member_that_answers_late_stays_active_and_a_dead_one_does_not() {
    let (mut world, leader) = group();
    let slow = leader % 3 + 1;

    // It is silent for five ticks of every seven, so that its silences meet every part of the leader's rounds.
    for tick in 0..140 {
        if tick % 7 < 5 {
            world.isolated.insert(slow);
        } else {
            world.isolated.clear();
        }
        world.run(1);
        assert!(is_active(&mut world, leader, slow), "at tick {tick}");
    }

    world.crash(slow);
    world.run(10);
    assert!(!is_active(&mut world, leader, slow));
}

#[test]
fn who_was_removed_cannot_disturb_the_group() {
    let (mut world, leader) = group();
    let removed = leader % 3 + 1;
    world.isolated.insert(removed);
    world.change(leader, 1, MemberChange::Remove(removed));
    world.run(5);
    let term = world.voter(leader).standing.term;
    world.isolated.clear();
    world.run(200);
    assert_eq!((world.leader(), world.voter(leader).standing.term), (Some(leader), term));
}

#[test]
fn the_last_voter_stays() {
    let mut world = World::new(1);
    world.run(3);
    for (number, change) in [(1, MemberChange::Remove(1)), (2, MemberChange::Learner(1))] {
        world.change(1, number, change);
        assert_eq!(world.voter(1).dropped.get(&number), Some(&false), "{change:?}");
    }
    world.propose(1, 3);
    assert!(world.voter(1).answered.contains(&3));
}

#[test]
fn leadership_is_handed_over_at_once_and_loses_nothing() {
    let (mut world, leader) = group();
    let next = leader % 3 + 1;
    (1..=10).for_each(|number| world.propose(leader, number));
    world.input(leader, RaftInput::Transfer { to: next });
    world.run(2);
    assert_eq!(world.leader(), Some(next));
    assert_eq!(world.voter(next).applied, (1..=10).map(change).collect::<Vec<_>>());
}

#[test]
fn a_read_waits_for_a_majority_and_is_refused_by_who_lost_it() {
    let (mut world, leader) = group();
    let persists = world.voter(leader).persists;
    world.input(leader, RaftInput::Read { id: 1 });
    assert!(world.voter(leader).reads.is_empty(), "nobody has confirmed it yet");
    world.run(1);
    assert_eq!(world.voter(leader).reads.get(&1), Some(&true));
    assert_eq!(world.voter(leader).persists, persists, "a read writes nothing");
    let other = leader % 3 + 1;
    world.input(other, RaftInput::Read { id: 2 });
    assert_eq!(world.voter(other).reads.get(&2), Some(&false));
    world.isolated.insert(leader);
    world.input(leader, RaftInput::Read { id: 3 });
    world.run(60);
    assert_eq!(world.voter(leader).reads.get(&3), Some(&false), "another may have written since");
}

#[test]
fn what_comes_together_is_one_write() {
    let mut world = World::new(1);
    world.run(2);
    let before = world.voter(1).persists;
    let proposals = (1..=3).map(|number| RaftInput::Propose(vec![proposal(number)]));
    world.input(1, RaftInput::Together(proposals.collect()));
    assert_eq!(world.voter(1).persists, before + 1);
    assert_eq!(world.voter(1).applied.len(), 3);
}
