//! Controllers come and go: numbers are never given twice, and somebody always votes.

use controller_core::{Command, Event, Refusal, Release, Role, Standing, State, Timestamp, apply};

const AT: Timestamp = Timestamp(1_000);

fn founded() -> State {
    let mut state = State::new();
    let name = "one".to_owned();
    let address = "192.0.2.1:7443".to_owned();
    apply(
        &mut state,
        &Command::DescribeController {
            number: 1,
            name,
            address,
            root: String::new(),
            release: Release::default(),
            at: AT,
        },
    );
    for (hash, role) in [("agent", Role::Agent), ("controller", Role::Controller)] {
        let expires = Timestamp(2_000);
        apply(&mut state, &Command::CreateToken { hash: hash.to_owned(), role, expires, at: AT });
    }
    state
}

fn admit(state: &mut State, token_hash: &str) -> Vec<Event> {
    let name = "more".to_owned();
    let address = "192.0.2.9:7443".to_owned();
    apply(state, &Command::AdmitController { name, address, token_hash: token_hash.to_owned(), at: AT })
}

#[test]
fn a_number_is_never_given_twice() {
    let mut state = founded();
    assert_eq!(admit(&mut state, "controller"), [Event::ControllerAdmitted(2)]);
    assert_eq!(apply(&mut state, &Command::RemoveController { number: 2 }), [Event::ControllerRemoved(2)]);
    let bytes = serde_json::to_vec(&state).expect("a state is JSON");
    let mut state: State = serde_json::from_slice(&bytes).expect("a state is JSON");
    assert_eq!(admit(&mut state, "controller"), [Event::ControllerAdmitted(3)]);
    let name = "back".to_owned();
    let address = "192.0.2.9:7443".to_owned();
    let back = apply(
        &mut state,
        &Command::DescribeController {
            number: 2,
            name,
            address,
            root: String::new(),
            release: Release::default(),
            at: AT,
        },
    );
    assert!(matches!(back[..], [Event::Refused(Refusal::NotFound { .. })]), "{back:?}");
}

#[test]
fn a_token_lets_in_what_it_was_made_for() {
    let mut state = founded();
    assert_eq!(admit(&mut state, "agent"), [Event::Refused(Refusal::TokenUnknown)]);
    let id = controller_core::Ids::new(1).node();
    let name = "n".to_owned();
    let token_hash = "controller".to_owned();
    let node = apply(&mut state, &Command::AdmitNode { id, name, token_hash, at: AT });
    assert_eq!(node, [Event::Refused(Refusal::TokenUnknown)]);
}

#[test]
fn the_last_voter_stays_one() {
    let mut state = founded();
    let refused = [Event::Refused(Refusal::LastVoter { number: 1 })];
    let demote = Command::StandController { number: 1, standing: Standing::Learner };
    assert_eq!(apply(&mut state, &demote), refused);
    admit(&mut state, "controller");
    assert_eq!(apply(&mut state, &demote), [Event::ControllerChanged(1)]);
    let refused = [Event::Refused(Refusal::LastVoter { number: 2 })];
    assert_eq!(apply(&mut state, &Command::RemoveController { number: 2 }), refused);
}

#[test]
fn what_one_controller_does_not_know_is_not_for_any() {
    let mut state = founded();
    let lock = Command::LockKeys { unlock_key: None };
    assert_eq!(lock.generation(), 1);
    let user = "admin".to_owned();
    let command = Box::new(lock);
    let at = AT;
    assert_eq!(Command::By { user, command, at }.generation(), 1);
    assert_eq!(state.behind(1).map(|controller| controller.number), Some(1));
    assert_eq!(state.behind(0), None);
    let name = "one".to_owned();
    let address = "192.0.2.1:7443".to_owned();
    let root = String::new();
    let release = Release::own();
    apply(&mut state, &Command::DescribeController { number: 1, name, address, root, release, at: AT });
    assert_eq!(state.behind(controller_core::GENERATION), None);
    // Who joins has not said yet what it knows.
    admit(&mut state, "controller");
    assert_eq!(state.behind(1).map(|controller| controller.number), Some(2));
}
