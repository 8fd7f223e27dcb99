//! `ctl backup verify --start`: has the controllers start a stack from its backup, now or on a schedule.

use std::time::Duration;

use container_spec::{ParseError, notation};
use proto::v1::start_check_result::Verdict;
use proto::v1::start_checks_client::StartChecksClient;
use proto::v1::{
    BeginStartCheckRequest, CancelStartCheckRequest, ListStartChecksRequest, ScheduleStartCheckRequest,
    StartCheck, StartCheckResult,
};
use safe_text::printable;
use tonic::{Code, Status};

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::backup::start::{CheckedRow, StartCheckRow};
use crate::output::{self, time};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// So many polls in a row may fail, as they do while the controllers elect another leader.
const MAX_FAILED_POLLS: u32 = 60;

/// Reads `--every`: seconds, and 0 for `off`.
pub(super) fn interval(text: &str) -> Result<u64, ParseError> {
    if text == "off" {
        return Ok(0);
    }
    match notation::duration(text)?.as_secs() {
        0 => Err("expected a time such as 7d, or off".into()),
        seconds => Ok(seconds),
    }
}

async fn client(global: &Global) -> Result<StartChecksClient, CommandError> {
    let channel = crate::cmd::controller(global).await?;
    Ok(StartChecksClient::new(channel).max_decoding_message_size(super::MAX_MESSAGE))
}

fn failed(status: Status) -> CommandError {
    if status.code() == Code::Unimplemented {
        return CommandError::new(Kind::Environment, "the controllers are too old for --start")
            .hint("upgrade the cluster first");
    }
    status.into()
}

/// The checks of one stack, or of all if `stack` is empty. Older controllers have none.
pub(super) async fn list(global: &Global, stack: &str) -> Result<Vec<StartCheck>, CommandError> {
    match client(global).await?.list_start_checks(ListStartChecksRequest { stack: stack.to_owned() }).await {
        Ok(response) => Ok(response.into_inner().checks),
        Err(status) if status.code() == Code::Unimplemented => Ok(Vec::new()),
        Err(status) => Err(status.into()),
    }
}

pub(super) async fn schedule(global: &Global, stack: &str, every_seconds: u64) -> Result<(), CommandError> {
    let request = ScheduleStartCheckRequest { stack: stack.to_owned(), every_seconds };
    client(global).await?.schedule_start_check(request).await.map_err(failed)?;

    let check = list(global, stack).await?.pop().unwrap_or_default();
    let row = StartCheckRow::from(&StartCheck { stack: stack.to_owned(), ..check });
    let summary = row.summary().unwrap_or_else(|| format!("{stack}: no scheduled checks"));
    output::result(global.output, &summary, &row);
    Ok(())
}

pub(super) async fn run(global: &Global, stack: &str) -> Result<(), CommandError> {
    let number = begin(global, stack).await?;

    let check = tokio::select! {
        check = wait(global, stack, number) => check?,
        _ = tokio::signal::ctrl_c() => return Err(cancel(global, stack, number).await),
    };
    let Some(result) = check.last.filter(|last| last.number == number) else {
        return Err(CommandError::new(Kind::NotConverged, format!("the check of {stack} was cancelled"))
            .hint(format!("check it again:  ctl backup verify --start {stack}")));
    };
    report(global, stack, &result)
}

/// Returns the number of a new check. One that is in progress may have an older backup, so it only has to end.
async fn begin(global: &Global, stack: &str) -> Result<u64, CommandError> {
    loop {
        let request = BeginStartCheckRequest { stack: stack.to_owned() };
        let begun = client(global).await?.begin_start_check(request).await.map_err(failed)?.into_inner();
        if !begun.was_running {
            return Ok(begun.number);
        }

        output::note(&format!("waiting for another check of {stack} to end"));
        wait(global, stack, begun.number).await?;
    }
}

async fn cancel(global: &Global, stack: &str, number: u64) -> CommandError {
    let request = CancelStartCheckRequest { stack: stack.to_owned(), number };
    let is_cancelled = match client(global).await {
        Ok(mut client) => client.cancel_start_check(request).await.is_ok(),
        Err(_) => false,
    };

    let what = if is_cancelled { "cancelled" } else { "stopped waiting" };
    CommandError::new(Kind::NotConverged, format!("{what}; the controllers remove the check's preview"))
}

/// Shows the progress of a check until its preview is gone.
async fn wait(global: &Global, stack: &str, number: u64) -> Result<StartCheck, CommandError> {
    let mut progress = String::new();
    let mut failed_polls = 0;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let check = match list(global, stack).await {
            Ok(mut checks) => checks.pop().unwrap_or_default(),
            Err(error) if error.kind == Kind::Denied || failed_polls == MAX_FAILED_POLLS => {
                return Err(error.hint("the check continues; see its result:  ctl backup status"));
            }
            Err(_) => {
                failed_polls += 1;
                continue;
            }
        };
        failed_polls = 0;

        if check.running != number {
            return Ok(check);
        }
        if !check.progress.is_empty() && check.progress != progress {
            progress = check.progress;
            output::note(&printable(&progress));
        }
    }
}

fn report(global: &Global, stack: &str, result: &StartCheckResult) -> Result<(), CommandError> {
    if result.backup_at_ms != 0 {
        output::note(&format!("the backup is of {}", time::rfc3339(result.backup_at_ms)));
    }
    output::list(global.output, &Vec::from_iter(result.services.iter().map(CheckedRow::from)));

    match result.verdict() {
        Verdict::Ok => Ok(()),
        Verdict::NotChecked => {
            output::warnings(&[format!("some services of stack {stack} were not checked")]);
            Ok(())
        }
        Verdict::Failed => Err(failure(stack, result)),
    }
}

fn failure(stack: &str, result: &StartCheckResult) -> CommandError {
    let failed = || result.services.iter().filter(|service| service.verdict() == Verdict::Failed);
    let cause = match failed().next() {
        _ if !result.error.is_empty() => result.error.clone(),
        Some(first) => format!("service {}: {}", first.name, first.detail),
        None => "no service could be checked".to_owned(),
    };

    let message = format!("stack {stack} did not start from its backup: {}", printable(&cause));
    let mut error = CommandError::new(Kind::NotConverged, message);
    for service in failed() {
        for line in &service.logs {
            error = error.hint(format!("{} | {}", service.name, printable(line)));
        }
    }
    error.hint(format!(
        "mend the cause, then:  ctl backup create --stack {stack} && ctl backup verify --start {stack}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_word_off_turns_a_schedule_off() {
        assert_eq!(interval("7d").unwrap(), 7 * 86_400);
        assert_eq!(interval("off").unwrap(), 0);
        assert!(interval("0").is_err() && interval("500ms").is_err());
    }
}
