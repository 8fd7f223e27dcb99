//! Which tasks an agent may start again by itself, when its host boots and no controller answers.
//!
//! The agent cannot know what the controllers did while the host was off. So a task is resumed only if that is harmless also
//! when another node has taken over its slot: it repeats no work, and writes no data that another node may be writing.

use container_spec::mount::{Kind, Storage};

use crate::object::Task;
use crate::spec::{RestartCondition, container};
use crate::state::State;
use crate::volume;

/// Whether the agent of a task may start its container again without asking.
#[must_use]
pub fn is_allowed(state: &State, task: &Task) -> bool {
    let Some(service) = state.service(&task.service) else { return false };

    let may_be_work_that_ends = service.spec.mode.is_job()
        || service.spec.restart.condition != RestartCondition::Any
        || container::is_one_off(&task.spec.container)
        || state.may_complete(task);

    !may_be_work_that_ends && needs_no_controller(task) && writes_only_to_own_node(state, task)
}

/// Agents keep neither secrets and configs nor hooks on disk. Project files are in volumes once the task has started.
fn needs_no_controller(task: &Task) -> bool {
    task.spec.container.files.iter().all(|file| file.is_archive) && task.spec.options.post_start.is_empty()
}

fn writes_only_to_own_node(state: &State, task: &Task) -> bool {
    let mounts = &task.spec.options.mounts;
    for mount in mounts.iter().filter(|mount| mount.writes_data()) {
        if mount.storage() == Storage::Network || mount.plugin().is_some() {
            return false;
        }
    }

    let is_only_read = |name: &str| {
        let mut of_volume = volume::sources_of(task)
            .filter(|source| source.mount.kind == Kind::Volume && source.name == name)
            .peekable();
        of_volume.peek().is_some() && of_volume.all(|source| source.mount.read_only)
    };
    if !volume::cluster::of_task(state, task)
        .all(|volume| volume.stays_on_its_node() || is_only_read(&volume.name))
    {
        return false;
    }

    // A path that is on several nodes is a share.
    let Some(stack) = state.stack_of(&task.spec.container) else { return true };
    volume::sources_of(task)
        .filter(|source| source.mount.writes_data())
        .filter_map(|source| state.location(&stack.name, &source.name))
        .all(|location| location.nodes.len() <= 1)
}
