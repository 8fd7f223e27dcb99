//! The rule for clusters of several architectures.

use controller_core::{Change, Command, State};

use crate::world::Broken;

/// Looks at the tasks that a command has placed.
pub(super) fn check_placements(after: &State, command: Option<&Command>) -> Result<(), Broken> {
    let Some(Command::Plan(plan)) = command else { return Ok(()) };
    for change in &plan.changes {
        let Change::Place { task, node } = change else { continue };
        let Some((task, node)) = after.task(task).zip(after.node(node)) else { continue };
        if task.spec.container.architectures == ["amd64"] && node.description.architecture == "aarch64" {
            return Err(Broken::new(
                "a task goes only where its image runs",
                format!("{} on {}", task.id, node.name),
            ));
        }
    }
    Ok(())
}
