//! Brings changed variables to the running stack: shows the plan, asks, and deploys in the way that the controllers name.

use ctl_client::{Target, deploy};
use proto::v1::stack_variables::Deploy;
use proto::v1::{StackVariables, SyncStackRequest};

use super::{Set, show};
use crate::cmd::stack::{self, change, replace, runs};
use crate::error::{CommandError, Kind};
use crate::output::build::Style;
use crate::output::rows::printable;
use crate::terminal::Enter;
use crate::{client, output, terminal};

/// Whether to ask first, and to wait afterwards
#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// Deploy without asking
    #[arg(long, short = 'y')]
    yes: bool,
    /// Return once the deploy has started
    #[arg(long, short = 'd')]
    detach: bool,
}

/// The change is saved, so a deploy that does not take place is no failure, unless it was asked for.
pub(super) async fn after_change(
    set: &Set,
    stack: &StackVariables,
    flags: &Flags,
) -> Result<(), CommandError> {
    let outcome = match stack.deploy() {
        Deploy::NotNeeded => return Ok(()),
        Deploy::Files => {
            output::note(&format!("{}\n  {}", needs_files(set, stack), deploy_by_hand(set, stack)));
            return Ok(());
        }
        Deploy::Variables | Deploy::Git => carry_out(set, stack, flags).await,
    };

    match outcome {
        Ok(true) => Ok(()),
        Ok(false) => {
            output::note(&format!(
                "saved, and not deployed; the next deploy brings it, or  {}",
                set.command("deploy")
            ));
            Ok(())
        }
        Err(error) => {
            Err(error.hint(format!("the change is saved; to take it back:  {}", set.command("undo"))))
        }
    }
}

/// `ctl env deploy`.
pub(super) async fn deploy(set: &Set, flags: &Flags) -> Result<(), CommandError> {
    let stack = set.get().await?;

    match stack.deploy() {
        Deploy::NotNeeded => {
            show::result(set, &stack, "nothing is left to deploy");
            return Ok(());
        }
        Deploy::Files => {
            return Err(
                CommandError::new(Kind::Conflict, needs_files(set, &stack)).hint(deploy_by_hand(set, &stack))
            );
        }
        Deploy::Variables | Deploy::Git => show::result(set, &stack, &show::in_words(&stack.pending)),
    }

    if carry_out(set, &stack, flags).await? {
        return Ok(());
    }
    if terminal::stdin_is_terminal() {
        return Err(CommandError::internal(format!("cancelled; stack {} was not changed", set.stack)));
    }
    Err(CommandError::new(Kind::Usage, "cannot ask for confirmation: standard input is not a terminal")
        .hint("use --yes (-y) to go ahead without it"))
}

fn needs_files(set: &Set, stack: &StackVariables) -> String {
    let reason = if stack.deploy_reason.is_empty() {
        String::new()
    } else {
        format!(", because {}", printable(&stack.deploy_reason))
    };
    format!("the variables of {set} wait for a deploy of its Compose files{reason}")
}

fn deploy_by_hand(set: &Set, stack: &StackVariables) -> String {
    let mut project = set.global.project.clone().unwrap_or_default();
    project.project_name = Some(set.stack.clone());
    if project.files.is_empty() && !stack.compose_files.iter().all(|file| compose::is_default_file(file)) {
        project.files = stack.compose_files.iter().map(|file| printable(file).into()).collect();
    }

    let preview = if set.of_previews { " --preview LABEL" } else { "" };
    format!("in the project's folder:  ctl up -d{}{preview}", project.words())
}

/// False if the user has not agreed.
async fn carry_out(set: &Set, stack: &StackVariables, flags: &Flags) -> Result<bool, CommandError> {
    if stack.deploy() == Deploy::Git {
        return run_again(set, stack, flags).await;
    }

    let client = client::with_progress(&set.global, Style::Auto);
    let plan = async || deploy::plan_variables(&client, &set.stack).await;
    let plan = replace::when_free(&client, &set.stack, plan, false, !flags.yes).await?;
    change::show_plan(set.global.output, &plan);
    if !flags.yes && !plan.differences.is_empty() && !terminal::agrees("Deploy now?", Enter::Yes) {
        return Ok(false);
    }

    let rollout = plan.apply(&client).await?;
    if !flags.detach {
        let print = |stack: &_| output::note(&stack::show::stack(stack));
        change::finish_with(&client.target, rollout, set.global.output, false, print).await?;
    }
    Ok(true)
}

/// Has the newest commit deployed again.
async fn run_again(set: &Set, stack: &StackVariables, flags: &Flags) -> Result<bool, CommandError> {
    let reason = if stack.deploy_reason.is_empty() {
        String::new()
    } else {
        format!(", because {}", printable(&stack.deploy_reason))
    };
    let what = if set.of_previews { "each open pull request" } else { "the branch's newest commit" };
    output::note(&format!("{}: {what} has to be deployed again{reason}", set.stack));
    if !flags.yes && !terminal::agrees("Deploy now?", Enter::Yes) {
        return Ok(false);
    }

    let mut git = Target::from(&set.global).git().await?;
    let request = SyncStackRequest {
        stack: set.stack.clone(),
        redeploy: true,
        of_previews: set.of_previews,
        ..SyncStackRequest::default()
    };
    let run = git.sync_stack(request).await?.into_inner().run;

    if set.of_previews || flags.detach {
        output::note(&format!("follow it:  ctl stack runs {}", set.stack));
    } else {
        runs::wait(&mut git, &set.stack, run).await?;
    }
    Ok(true)
}
