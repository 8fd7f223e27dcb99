//! Waits for the outcome of a revision. The controllers carry it out, so stopping this changes nothing.

use std::time::Instant;

use proto::v1::stack_revision::State;
use proto::v1::{Stack, StackRevision, WatchStackRequest};

use super::{Stacks, show};
use crate::cmd::service::{last_words, patience};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, progress::Progress};

/// Waits unless `detach`, and prints how the stack runs then.
///
/// # Errors
/// [`Kind::NotConverged`] when the revision was rolled back.
pub(super) async fn to_the_end(
    global: &Global,
    stacks: &mut Stacks,
    (name, revision): (&str, u64),
    detach: bool,
) -> Result<(), CommandError> {
    if detach && revision != 0 {
        output::note(&format!("revision {revision} is being rolled out; follow it:  ctl stack ps {name}"));
        return Ok(());
    }
    let (stack, output) = outcome(global, stacks, name, revision).await?;
    let stack =
        stack.ok_or_else(|| CommandError::new(Kind::NotFound, format!("stack {name} was removed")))?;
    let failed =
        stack.revisions.iter().find(|known| known.number == revision && known.state() != State::Deployed);
    let Some(failed) = failed else {
        show::print_stack(global.output, &stack);
        return Ok(());
    };
    let error =
        CommandError::new(Kind::NotConverged, format!("the deploy of {name} failed: {}", failed.message));
    let error = output.into_iter().fold(error, CommandError::hint);
    Err(error.hint(match failed.state() {
        State::RolledBack => "all of it was rolled back; the stack is as it was before".to_owned(),
        _ => format!("see what runs now:  ctl stack ps {name}"),
    }))
}

/// The stack once the revision has ended, or `None` once it is gone; and the last output of tasks that failed.
///
/// # Errors
/// When the controllers stay away, or the user stops waiting.
pub(super) async fn outcome(
    global: &Global,
    stacks: &mut Stacks,
    name: &str,
    revision: u64,
) -> Result<(Option<Stack>, Vec<String>), CommandError> {
    let mut watch = Watch { global, name, revision, progress: Progress::start(name), last_words: Vec::new() };
    let ended = tokio::select! {
        ended = patience::watch_again(async |heard: &mut Instant| watch.run(stacks, heard).await) => ended,
        _ = tokio::signal::ctrl_c() => Err(
            CommandError::new(Kind::NotConverged, format!("stopped waiting; the change of {name} continues"))
                .hint(format!("to roll a deploy back:  ctl stack cancel {name}")),
        ),
    };
    watch.progress.clear();
    Ok((ended?, watch.last_words))
}

struct Watch<'a> {
    global: &'a Global,
    name: &'a str,
    revision: u64,
    progress: Progress,
    last_words: Vec<String>,
}

impl Watch<'_> {
    async fn run(&mut self, stacks: &mut Stacks, heard: &mut Instant) -> Result<Option<Stack>, CommandError> {
        let is_gone = |status: &tonic::Status| status.code() == tonic::Code::NotFound;
        let mut answers = match stacks.watch_stack(WatchStackRequest { stack: self.name.to_owned() }).await {
            Err(status) if is_gone(&status) => return Ok(None),
            answers => answers.map_err(patience::broken)?.into_inner(),
        };
        loop {
            let answer = answers.message().await;
            *heard = Instant::now();
            let stack = match answer {
                Err(status) if is_gone(&status) => return Ok(None),
                answer => {
                    answer.map_err(patience::broken)?.ok_or_else(patience::ended)?.stack.unwrap_or_default()
                }
            };
            let Some(revision) = stack.revisions.iter().find(|known| known.number == self.revision) else {
                return Ok(Some(stack));
            };
            if !revision.message.is_empty() && self.last_words.is_empty() {
                self.listen(&stack, revision).await;
            }
            let prefix = match revision.state() {
                State::Deploying | State::Removing => "",
                State::RollingBack => "rolling back: ",
                State::Deployed | State::RolledBack | State::Failed => return Ok(Some(stack)),
            };
            let done = |service: &proto::v1::Service| u64::from(service.running + service.completed);
            let wanted = stack.services.iter().map(|service| u64::from(service.wanted)).sum();
            let message = format!("{prefix}{}", stack.progress);
            if !stack.progress.is_empty() || !prefix.is_empty() {
                self.progress.set(
                    stack.services.iter().map(done).sum(),
                    wanted,
                    message.trim_end_matches(": "),
                );
            }
        }
    }

    /// Reads what the failed tasks wrote, before new services are removed and their logs with them.
    async fn listen(&mut self, stack: &Stack, failed: &StackRevision) {
        let Ok(mut control) = crate::cmd::control(self.global).await else { return };
        let has_failed = |name: &String| failed.message.starts_with(&format!("service {name}:"));
        let mut names = stack.services.iter().filter_map(|service| Some(&service.spec.as_ref()?.name));
        if let Some(name) = names.find(|name| has_failed(name)) {
            self.last_words = last_words::lines(&mut control, name, failed.started_at_ms).await;
        }
    }
}
