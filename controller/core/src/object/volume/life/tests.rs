//! Every state with every transition, as a table that a reviewer can read.

use std::fmt::Write as _;

use super::*;

fn node(name: char) -> NodeId {
    name.to_string().repeat(NodeId::NOWHERE.to_string().len()).parse().unwrap()
}

fn transfer(phase: MovePhase) -> VolumeMove {
    VolumeMove {
        volumes: vec!["db".to_owned()],
        to: node('b'),
        attempt: 1,
        phase,
        since: Timestamp(0),
        interruptions: 0,
        limits: MoveLimits::default(),
        is_drain: false,
    }
}

fn fence(number: u64) -> Fence {
    Fence { number, to: None }
}

pub(in crate::object::volume) fn states() -> Vec<VolumeState> {
    let node = node('a');
    let promote = Pending::Promote { snapshot: "1".to_owned(), handed_over: 0 };
    let replace = Pending::Replace { from: "staged".to_owned(), handed_over: 1 };

    vec![
        VolumeState::Preparing { node, pending: Pending::Claim },
        VolumeState::Preparing { node, pending: Pending::Create(None) },
        VolumeState::Preparing { node, pending: Pending::Adopt },
        VolumeState::Preparing { node, pending: promote.clone() },
        VolumeState::Preparing { node, pending: replace },
        VolumeState::Ready { node },
        VolumeState::Moving { node, pending: Some(Pending::Adopt), transfer: transfer(MovePhase::Copying) },
        VolumeState::Moving { node, pending: None, transfer: transfer(MovePhase::Finishing) },
        VolumeState::FailingOver { node: Some(node), pending: None, fence: fence(1) },
        VolumeState::FailingOver { node: Some(node), pending: Some(promote), fence: fence(2) },
        VolumeState::FailingOver { node: None, pending: None, fence: fence(1) },
        VolumeState::Lost,
        VolumeState::Removed,
    ]
}

fn transitions() -> Vec<(&'static str, Transition)> {
    let permitted = Permitted(());
    let node = node('c');
    let snapshot = "2".to_owned();

    vec![
        ("the node confirms", Transition::Confirm),
        ("found on c", Transition::FindOn(node)),
        ("the node lacks it", Transition::Lose),
        ("start a move to b", Transition::StartMove(transfer(MovePhase::Copying))),
        ("continue the move", Transition::ContinueMove(transfer(MovePhase::Precopied))),
        ("abort the move", Transition::AbortMove),
        ("finish the move", Transition::FinishMove { snapshot: snapshot.clone() }),
        ("fence 3", Transition::Fence(fence(3))),
        ("unfence", Transition::Unfence),
        ("restore controllers", Transition::RestoreControllers),
        (
            "! fail over 1 to c",
            Transition::FailOver { fence: 1, to: node, snapshot, handed_over: 0, permitted },
        ),
        ("! replace on c", Transition::Replace { node, from: "other".to_owned(), handed_over: 1, permitted }),
        ("! adopt on c", Transition::Adopt { node, permitted }),
        ("! remove", Transition::Remove(permitted)),
    ]
}

fn describe(state: &VolumeState) -> String {
    let letter = |node: &NodeId| node.to_string()[..1].to_owned();
    let mut text = match state {
        VolumeState::Preparing { node, .. } => format!("preparing on {}", letter(node)),
        VolumeState::Ready { node } => format!("ready on {}", letter(node)),
        VolumeState::Moving { node, transfer, .. } => {
            format!("moving from {} to {}, {:?}", letter(node), letter(&transfer.to), transfer.phase)
        }
        VolumeState::FailingOver { node: Some(node), fence, .. } => {
            format!("failing over from {}, fence {}", letter(node), fence.number)
        }
        VolumeState::FailingOver { node: None, fence, .. } => {
            format!("failing over after a loss, fence {}", fence.number)
        }
        VolumeState::Lost => "lost".to_owned(),
        VolumeState::Removed => "removed".to_owned(),
    };

    text.push_str(match state.pending() {
        None => "",
        Some(Pending::Claim) => " (claim)",
        Some(Pending::Create(_)) => " (create)",
        Some(Pending::Adopt) => " (adopt)",
        Some(Pending::Promote { .. }) => " (promote)",
        Some(Pending::Replace { .. }) => " (replace)",
    });
    text.to_lowercase()
}

#[test]
fn all_transitions_are_as_listed() {
    let mut table = "A transition with ! gives up data, and needs a permit of the gate.\n".to_owned();

    for state in states() {
        writeln!(table, "\n{}", describe(&state)).unwrap();
        for (name, transition) in transitions() {
            let outcome = match next(&state, transition) {
                Ok(same) if same == state => "no change".to_owned(),
                Ok(new) => describe(&new),
                Err(error) => format!("refused: it {error}"),
            };
            writeln!(table, "    {name:<22}{outcome}").unwrap();
        }
    }

    expect_test::expect_file!["transitions.txt"].assert_eq(&table);
}

#[test]
fn no_transition_creates_a_volume_again_that_has_had_data() {
    for state in states().iter().filter(|state| !state.pending().is_some_and(Pending::is_creation)) {
        for (name, transition) in transitions() {
            let new = next(state, transition).unwrap_or_default();
            assert!(!new.pending().is_some_and(Pending::is_creation), "{name} of {state:?}");
        }
    }
}

#[test]
fn without_a_permit_only_a_disk_or_a_complete_move_gives_a_volume_another_node() {
    for state in states() {
        for (name, transition) in transitions() {
            let is_safe = matches!(transition, Transition::FindOn(_) | Transition::FinishMove { .. });
            let Ok(new) = next(&state, transition) else { continue };

            let has_other_data = new.node().is_some() && new.node() != state.node();
            if has_other_data || new == VolumeState::Removed {
                assert!(is_safe || name.starts_with('!'), "{name} of {state:?}");
            }
        }
    }
}
