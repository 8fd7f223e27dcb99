//! A commit that would leave data behind is not deployed until a person agrees. By hand, the plan warns of that and asks.

use crate::generation;
use crate::object::git::{Consent, Follow, Run, RunState, Target};
use crate::object::location::title;
use crate::refusal::Refusal;
use crate::spec::ServiceSpec;
use crate::state::State;
use crate::text::list;
use crate::volume::plan;

/// The data that a deploy would leave, if the run with the ID `session` makes it and nobody has agreed to all of that.
#[must_use]
pub fn unagreed(state: &State, stack: &str, session: &str, specs: &[&ServiceSpec]) -> Option<Vec<String>> {
    let follow = state.follow(stack)?;
    let run = follow.last_run(Target::Branch).filter(|run| run.id == session)?;
    if !state.records(generation::RECOVERY) {
        return None;
    }

    let left = plan::left_behind(state, stack, specs);
    let agreed = follow.may_leave.as_ref().filter(|consent| consent.commit == run.commit.id);
    if left.iter().all(|name| agreed.is_some_and(|consent| consent.data.contains(name))) {
        return None;
    }
    Some(left.into_iter().collect())
}

/// `it would leave the data of volume shop_db behind`.
#[must_use]
pub fn reason(data: &[String]) -> String {
    let titles: Vec<String> = data.iter().map(|name| title(name)).collect();
    format!("it would leave the data of {} behind", list(titles.iter().map(String::as_str)))
}

/// Whether a run has ended because it was held back.
#[must_use]
pub fn waits(run: &Run) -> bool {
    run.state == RunState::Failed && !run.left_data.is_empty()
}

/// Has the commit that waits run again, and lets it leave what its run has named.
pub(super) fn agree(follow: &mut Follow, stack: &str, commit: &str) -> Result<(), Refusal> {
    let last = follow.runs.iter_mut().rfind(|run| run.target == Target::Branch);
    let Some(run) = last.filter(|run| run.commit.id == commit && waits(run)) else {
        return Err(Refusal::Volume {
            reason: format!(
                "the newest commit, {commit:.7}, does not wait to leave data; see what it does: ctl stack sync {stack}"
            ),
        });
    };

    run.is_stale = true;
    follow.may_leave = Some(Consent { commit: commit.to_owned(), data: run.left_data.clone() });
    Ok(())
}
