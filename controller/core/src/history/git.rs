//! The events of stacks that follow git. A run that succeeds has those of its deploy.

use super::Record;
use crate::command::Command;
use crate::object::git::{RunState, Step};
use crate::state::State;

pub(super) fn record(state: &State, command: &Command) -> Option<Record> {
    let Command::ChangeFollow(change) = command else { return None };
    let stack = &change.stack;
    let id = match &change.step {
        Step::Follow { source, .. } => {
            return Some(Record::new(
                "stack",
                stack,
                "follow",
                &format!("follows branch {} of {}", source.branch, source.url),
            ));
        }
        Step::Unfollow => return Some(Record::new("stack", stack, "unfollow", "no longer follows git")),
        Step::Start { id, .. } | Step::End { id, .. } => id,
        Step::Retry
        | Step::Redeploy { .. }
        | Step::Reported { .. }
        | Step::Close { .. }
        | Step::Hold { .. }
        | Step::LeaveData { .. } => return None,
    };
    let run = state.follow(stack)?.runs.iter().find(|run| run.id == *id)?;
    let record = |action, verb: &str| {
        let predicate = format!("{verb} run {} (commit {})", run.number, run.commit);
        Record::new("stack", &run.target.stack(stack), action, &predicate).with("commit", &run.commit.id)
    };
    match run.state {
        RunState::Running => Some(record("run", "started")),
        RunState::Failed => Some(record("fail", "failed").warning(&run.message)),
        RunState::Interrupted => Some(record("interrupt", "will repeat").because(&run.message)),
        RunState::Deployed => None,
    }
}
