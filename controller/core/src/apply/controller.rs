//! Controllers: let in by a token, described by themselves, and who of them is to vote.

use std::sync::Arc;

use crate::{
    event::Event,
    generation::Release,
    object::{Controller, Role, Standing},
    refusal::Refusal,
    state::State,
    time::Timestamp,
};

/// The most characters of a name or an address.
const MAX_NAME_LEN: usize = 255;

fn bounded(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_NAME_LEN).collect()
}

fn find(state: &State, number: u64) -> Result<Controller, Refusal> {
    let found = state.controller(number).map(|controller| Controller::clone(controller));
    found.ok_or_else(|| Refusal::NotFound { object: format!("controller {number}") })
}

fn put(state: &mut State, controller: Controller) {
    state.last_controller = state.last_controller.max(controller.number);
    state.controllers.insert_mut(controller.number, Arc::new(controller));
    state.controllers_changed();
}

pub(super) fn admit(
    state: &mut State,
    name: &str,
    address: &str,
    token_hash: &str,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    if state.token(token_hash).is_none_or(|token| token.expires <= at || token.role != Role::Controller) {
        return Err(Refusal::TokenUnknown);
    }
    state.begin();
    // The founder is number 1, whether it has described itself yet or not.
    let number = state.last_controller.max(1) + 1;
    let name = bounded(name);
    let address = bounded(address);
    put(
        state,
        Controller {
            number,
            name,
            address,
            standing: Standing::Voter,
            joined_at: at,
            root: String::new(),
            release: Release::default(),
        },
    );
    Ok(vec![Event::ControllerAdmitted(number)])
}

/// A controller says where it is, which root it has and what it understands. One that was never let in by a token is the founder.
pub(super) fn describe(
    state: &mut State,
    number: u64,
    name: &str,
    address: &str,
    root: &str,
    release: &Release,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let name = bounded(name);
    let address = bounded(address);
    let root = bounded(root);
    let release = Release { version: bounded(&release.version), ..*release };
    let controller = match find(state, number) {
        Ok(known)
            if (&known.name, &known.address, &known.root, &known.release)
                == (&name, &address, &root, &release) =>
        {
            return Ok(Vec::new());
        }
        Ok(controller) => Controller { name, address, root, release, ..controller },
        Err(_) if number > state.last_controller => {
            Controller { number, name, address, standing: Standing::Voter, joined_at: at, root, release }
        }
        Err(refusal) => return Err(refusal),
    };
    state.begin();
    put(state, controller);
    Ok(vec![Event::ControllerChanged(number)])
}

pub(super) fn stand(state: &mut State, number: u64, standing: Standing) -> Result<Vec<Event>, Refusal> {
    let controller = find(state, number)?;
    if controller.standing == standing {
        return Ok(Vec::new());
    }
    if standing == Standing::Learner {
        others_vote(state, number)?;
    }
    state.begin();
    put(state, Controller { standing, ..controller });
    Ok(vec![Event::ControllerChanged(number)])
}

pub(super) fn remove(state: &mut State, number: u64) -> Result<Vec<Event>, Refusal> {
    find(state, number)?;
    others_vote(state, number)?;
    state.begin();
    state.controllers.remove_mut(&number);
    state.controllers_changed();
    Ok(vec![Event::ControllerRemoved(number)])
}

fn others_vote(state: &State, number: u64) -> Result<(), Refusal> {
    let mut others = state.controllers().filter(|controller| controller.number != number);
    if others.any(|controller| controller.standing == Standing::Voter) {
        return Ok(());
    }
    Err(Refusal::LastVoter { number })
}
