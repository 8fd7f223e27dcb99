//! Controllers: let in by a token, described by themselves, and who of them is to vote.

use std::sync::Arc;

use super::swarm;
use crate::event::Event;
use crate::generation::Release;
use crate::object::{Controller, Node, Role, Standing};
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;

/// The most characters of a name or an address.
const MAX_NAME_LEN: usize = 255;
/// What the controller of a promoted node understands at least. Roles can be changed before it has said so itself, and
/// also if it never does.
const GENERATION_OF_MANAGERS: u32 = 7;

fn bounded(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_NAME_LEN).collect()
}

pub(super) fn find(state: &State, number: u64) -> Result<Controller, Refusal> {
    let found = state.controller(number).map(|controller| Controller::clone(controller));
    found.ok_or_else(|| Refusal::NotFound { object: format!("controller {number}") })
}

pub(super) fn put(state: &mut State, controller: Controller) {
    state.last_controller = state.last_controller.max(controller.number);
    state.controllers.insert_mut(controller.number, Arc::new(controller));
    state.controllers_changed();
}

pub(crate) fn admit(
    state: &mut State,
    name: &str,
    address: &str,
    token_hash: &str,
    at: Timestamp,
) -> Result<Vec<Event>, Refusal> {
    let has_token =
        state.token(token_hash).is_some_and(|token| token.expires > at && token.role == Role::Controller);
    let manager = state.nodes().find(|node| node.controller_token.as_deref() == Some(token_hash));
    let manager = manager.map(|node| Node::clone(node));
    if !has_token && manager.is_none() {
        return Err(Refusal::TokenUnknown);
    }
    let node = manager.as_ref().map(|node| node.id);
    // A node asks again when its controller's join has failed, or its data is lost.
    let replaced = node.and_then(|node| state.controller_run_by(&node)).map(|controller| controller.number);
    replaced.map(|number| others_vote(state, number)).transpose()?;
    state.begin();
    if let Some(number) = replaced {
        state.controllers.remove_mut(&number);
    }
    if let Some(manager) = manager {
        state.put_node(Node { controller_token: None, ..manager });
    }
    let generation = if node.is_some() { GENERATION_OF_MANAGERS } else { 0 };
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
            release: Release { generation, ..Release::default() },
            node,
        },
    );
    Ok(vec![Event::ControllerAdmitted(number)])
}

/// A controller says where it is, which root it has and what it understands. One that was never let in by a token is the founder.
pub(crate) fn describe(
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
        Err(_) if number > state.last_controller => Controller {
            number,
            name,
            address,
            standing: Standing::Voter,
            joined_at: at,
            root,
            release,
            node: None,
        },
        Err(refusal) => return Err(refusal),
    };
    state.begin();
    put(state, controller);
    Ok(vec![Event::ControllerChanged(number)])
}

pub(crate) fn stand(state: &mut State, number: u64, standing: Standing) -> Result<Vec<Event>, Refusal> {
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

pub(crate) fn remove(state: &mut State, number: u64) -> Result<Vec<Event>, Refusal> {
    let removed = find(state, number)?;
    others_vote(state, number)?;
    state.begin();
    state.controllers.remove_mut(&number);
    state.controllers_changed();
    // After a recovery the node runs its successor.
    let node = removed.node.filter(|node| state.controller_run_by(node).is_none());
    let node = node.and_then(|node| state.node(&node)).map(|node| Node::clone(node));
    let demoted = node.map(|node| swarm::make_worker(state, node));
    Ok([Event::ControllerRemoved(number)].into_iter().chain(demoted).collect())
}

fn others_vote(state: &State, number: u64) -> Result<(), Refusal> {
    let mut others = state.controllers().filter(|controller| controller.number != number);
    if others.any(|controller| controller.standing == Standing::Voter) {
        return Ok(());
    }
    Err(Refusal::LastVoter { number })
}
