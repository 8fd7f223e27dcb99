//! Previews: marking a stack as one, and deleting its data once it is removed.

use std::sync::Arc;

use container_spec::preview::is_own_name;
use data_gate::volumes::PreviewVolume;

use crate::command::{Command, VolumeChange};
use crate::event::Event;
use crate::ids::NodeId;
use crate::object::is_of_stack;
use crate::object::preview::{Change, Preview};
use crate::preview;
use crate::refusal::Refusal;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::protection;

pub(super) fn apply(state: &mut State, change: &Change) -> Result<Vec<Event>, Refusal> {
    match change {
        Change::Set { stack, of, expires, max_previews } => {
            if preview::is_name_taken(state, stack)
                || state.preview(stack).is_some_and(|known| known.of != *of)
            {
                let reason = format!(
                    "stack {stack} exists or has left volumes, and is no preview of {of}; choose another name for the preview, or remove that stack with its volumes"
                );
                return Err(Refusal::Volume { reason });
            }
            if !state.is_preview(stack) && preview::count(state, of) >= *max_previews as usize {
                return Err(Refusal::Limit(format!(
                    "stack {of} may have {max_previews} previews; remove one with `ctl stack rm`, or raise --max-previews"
                )));
            }
            state.begin();
            state.previews.insert_mut(
                stack.clone(),
                Arc::new(Preview { of: of.clone(), expires: *expires, cleanup: None }),
            );
            Ok(vec![Event::Noted])
        }
        Change::Extend { stack, expires } => {
            let known = state.preview(stack).filter(|known| known.cleanup.is_none());
            let known = known.ok_or_else(|| Refusal::NotFound { object: format!("preview {stack}") })?;
            let extended = Preview { expires: *expires, ..Preview::clone(known) };
            state.begin();
            state.previews.insert_mut(stack.clone(), Arc::new(extended));
            Ok(vec![Event::Noted])
        }
        Change::CleanUp { stack, nodes, at } => Ok(clean_up(state, stack, nodes, *at)),
    }
}

/// When a revision begins: an ordinary stack under the name of a removed preview keeps what is left of it.
pub(super) fn keep_for_successor(state: &mut State, stack: &str) {
    if !state.is_preview(stack) {
        state.previews.remove_mut(stack);
    }
}

/// When a stack is gone, which may have been a preview.
pub(super) fn begin_cleanup(state: &mut State, stack: &str, at: Timestamp) -> Vec<Event> {
    let Some(known) = state.preview(stack) else { return Vec::new() };
    let cleanup = Some(state.nodes().map(|node| node.id).collect());
    let removed = Preview { of: known.of.clone(), expires: at, cleanup };
    state.previews.insert_mut(stack.to_owned(), Arc::new(removed));
    clean_up(state, stack, &[], at)
}

/// Without events, nothing has changed.
fn clean_up(state: &mut State, stack: &str, done: &[NodeId], at: Timestamp) -> Vec<Event> {
    let Some(known) = state.preview(stack).cloned().filter(|_| !protection::is_learning(state)) else {
        return Vec::new();
    };
    let Some(mut nodes) = known.cleanup.clone() else { return Vec::new() };
    nodes.retain(|id| !done.contains(id) && state.node(id).is_some());
    let has_successor = preview::is_name_taken(state, stack);
    let mut events = if has_successor { Vec::new() } else { delete_objects(state, stack, at) };
    if has_successor || nodes.is_empty() && preview::remaining_tasks(state, stack).next().is_none() {
        state.previews.remove_mut(stack);
    } else if known.cleanup.as_ref() == Some(&nodes) {
        return events;
    } else {
        state.previews.insert_mut(
            stack.to_owned(),
            Arc::new(Preview { cleanup: Some(nodes), ..Preview::clone(&known) }),
        );
    }
    state.begin();
    events.push(Event::Noted);
    events
}

/// What is in use stays.
fn delete_objects(state: &mut State, stack: &str, at: Timestamp) -> Vec<Event> {
    let mut events = Vec::new();
    let before = state.clone();
    let has_preview_ended = state.preview(stack).is_some_and(|preview| preview.cleanup.is_some());
    for volume in protection::of_stack(&before, stack) {
        let observed = PreviewVolume { has_preview_ended, is_own: is_own_name(stack, &volume.name) };
        let Some(permit) = data_gate::volumes::delete_with_preview(observed) else { continue };

        let change = Box::new(VolumeChange::Purge { name: volume.name.clone(), permitted: permit.into() });
        if let Ok(purged) = super::try_apply(state, &Command::ChangeVolume { change, at }) {
            state.protection_mut().removed.remove(&volume.name);
            events.extend(purged);
        }
    }
    // Forgetting a volume with an ID would leave its data on the node.
    let records =
        state.locations().filter(|record| record.stack == stack && state.volume(&record.name).is_none());
    let networks = state.networks().filter(|network| is_of_stack(&network.spec.labels, stack));
    let files = state.files().filter(|file| is_of_stack(&file.labels, stack));
    let commands: Vec<Command> = records
        .map(|record| Command::ForgetVolume { stack: stack.to_owned(), name: record.name.clone() })
        .chain(networks.map(|network| Command::RemoveNetwork { id: network.id }))
        .chain(files.map(|file| Command::RemoveFile { id: file.id }))
        .collect();
    events.extend(commands.iter().flat_map(|command| super::try_apply(state, command)).flatten());
    events
}
