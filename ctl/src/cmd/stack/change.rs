//! The steps that a deploy and a rollback have in common: plan, ask, start.

use std::io::Write as _;

use proto::v1::{ChangeStackRequest, PlanStackRequest, PlanStackResponse, StackChange};

use super::{Stacks, show};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format};
use crate::terminal;

/// Whether to ask first, and to wait afterwards
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Manner {
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    pub(super) yes: bool,
    /// Return once the rollout has started; the cluster completes it or rolls it back
    #[arg(long, short = 'd')]
    pub(super) detach: bool,
}

impl Manner {
    /// Fails before any work is done if there will be nobody to ask.
    pub(super) fn check(&self) -> Result<(), CommandError> {
        if self.yes || terminal::stdin_is_terminal() {
            return Ok(());
        }
        Err(CommandError::new(Kind::Usage, "cannot ask for confirmation: standard input is not a terminal")
            .hint("use --yes (-y) to go ahead without it"))
    }
}

pub(super) async fn plan(
    stacks: &mut Stacks,
    change: &StackChange,
) -> Result<PlanStackResponse, CommandError> {
    let plan = stacks.plan_stack(PlanStackRequest { change: Some(change.clone()) }).await?.into_inner();
    Ok(PlanStackResponse { warnings: grouped(&plan.warnings), ..plan })
}

/// Warnings that differ only in their subject, which ends at the first colon, become one line.
fn grouped(warnings: &[String]) -> Vec<String> {
    let mut kinds: Vec<(Vec<&str>, &str)> = Vec::new();
    for warning in warnings {
        let (subject, rest) = warning.split_at(warning.find(": ").unwrap_or(0));
        match kinds.iter_mut().find(|(_, known)| *known == rest) {
            Some((subjects, _)) => subjects.push(subject),
            None => kinds.push((vec![subject], rest)),
        }
    }
    kinds.into_iter().map(|(subjects, rest)| compose::short_list(subjects) + rest).collect()
}

/// Shows the plan and its warnings, and asks unless there is nothing to do.
pub(super) fn confirm(
    global: &Global,
    stack: &str,
    plan: &PlanStackResponse,
    manner: &Manner,
) -> Result<(), CommandError> {
    let text = show::plan(stack, plan);
    match global.output {
        Format::Table => output::line(&text),
        Format::Json => output::note(&text),
    }
    output::warnings(&plan.warnings);
    if manner.yes || plan.differences.is_empty() {
        return Ok(());
    }
    let mut stderr = std::io::stderr();
    let mut answer = String::new();
    // Without a question there is no answer either.
    let _ = write!(stderr, "Continue? [Y/n] ").and_then(|()| stderr.flush());
    // Ctrl-D is not Enter.
    let is_answered = std::io::stdin().read_line(&mut answer).is_ok_and(|bytes| bytes > 0);
    if is_answered && matches!(answer.trim().to_ascii_lowercase().as_str(), "" | "y" | "yes") {
        return Ok(());
    }
    Err(CommandError::internal(format!("cancelled; stack {stack} was not changed")))
}

/// Starts the change if the stack is still as it was planned for. Answers its revision; 0 if nothing had to change.
pub(super) async fn start(
    stacks: &mut Stacks,
    change: StackChange,
    version: u64,
) -> Result<u64, CommandError> {
    let request = ChangeStackRequest { change: Some(change), version: Some(version) };
    Ok(stacks.change_stack(request).await?.into_inner().revision)
}

#[cfg(test)]
mod tests {
    #[test]
    fn warnings_of_one_kind_are_one_line() {
        let warnings = ["service a: slow", "plain", "service b: slow", "service a: slow", "plain", "other"];
        assert_eq!(
            super::grouped(&warnings.map(str::to_owned)),
            ["service a, service b: slow", "plain", "other"]
        );
    }
}
