//! `ctl service logs`: the lines of all tasks, each with where it comes from.

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;
use std::time::Instant;

use proto::v1::{LogLine, ServiceLogsRequest, ServiceLogsResponse};
use tonic::Status;

use super::patience;
use crate::client::Control;
use crate::cmd::container::options::refused::{OfServiceLogs, Refused};
use crate::cmd::lines::{Joiner, JsonLine, Which};
use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Format, rows};

/// Show the logs of a service's tasks
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Which lines of each task.
    #[command(flatten)]
    which: Which,
    /// Print log lines without the prefix that shows their source
    #[arg(long)]
    raw: bool,
    /// Omit task IDs from the prefix of each line
    #[arg(long)]
    no_task_ids: bool,
    /// Do not truncate task IDs
    #[arg(long)]
    no_trunc: bool,
    /// What Docker knows beyond that.
    #[command(flatten)]
    refused: Refused<OfServiceLogs>,
    /// Service name or ID
    service: String,
}

#[derive(Debug, serde::Serialize)]
struct Line {
    task: String,
    slot: u32,
    node: String,
    #[serde(flatten)]
    line: JsonLine,
}

/// Prints lines until there are no more, or until Ctrl-C.
///
/// # Errors
/// When there is no such service.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let mut control = crate::cmd::control(global).await?;
    let which = &args.which;
    let request = ServiceLogsRequest {
        service: args.service.clone(),
        follow: which.follow,
        tail: which.tail.0,
        since_ms: which.since.unwrap_or(0) / 1_000_000,
        since_ns: which.since,
        until_ns: which.until,
        details: which.details,
    };
    let printer = Printer { args, format: global.output, colour: output::is_coloured(&io::stdout()) };
    let mut told = Told { request, joiner: Joiner::new(), last: BTreeMap::new() };
    let lines =
        patience::watch_again(async |heard: &mut Instant| told.print(&mut control, &printer, heard).await);
    let done = tokio::select! {
        done = lines => done?,
        _ = tokio::signal::ctrl_c() => return Ok(ExitCode::SUCCESS),
    };
    Ok(if done { ExitCode::SUCCESS } else { ExitCode::from(output::READER_GONE) })
}

/// The same for several services at once.
///
/// # Errors
/// When one of them is not there.
pub(in crate::cmd) async fn of_services(
    global: &Global,
    which: &Which,
    services: Vec<String>,
) -> Result<ExitCode, CommandError> {
    let refused = Refused::default;
    let args = |service| Args {
        which: which.clone(),
        raw: false,
        no_task_ids: true,
        no_trunc: false,
        refused: refused(),
        service,
    };
    let codes =
        futures::future::try_join_all(services.into_iter().map(|service| run(global, args(service)))).await?;
    Ok(codes.into_iter().find(|code| *code != ExitCode::SUCCESS).unwrap_or(ExitCode::SUCCESS))
}

/// What was printed, so that another controller goes on where one has ended.
struct Told {
    request: ServiceLogsRequest,
    joiner: Joiner<Source>,
    /// When the last line of each task was written.
    last: BTreeMap<String, u64>,
}

impl Told {
    /// Prints until there are no more lines; false when nobody reads them.
    async fn print(
        &mut self,
        control: &mut Control,
        printer: &Printer,
        heard: &mut Instant,
    ) -> Result<bool, CommandError> {
        let mut request = self.request.clone();
        let before = self.last.clone();
        if let Some(oldest) = self.last.values().min() {
            (request.since_ns, request.tail) = (Some(*oldest), None);
        }
        let broken =
            |status: Status| if self.request.follow { patience::broken(status) } else { status.into() };
        let mut lines = control.service_logs(request).await.map_err(broken)?.into_inner();
        loop {
            let next = lines.message().await;
            // Tasks may be silent for hours: until now there was a controller.
            *heard = Instant::now();
            let Some(entry) = next.map_err(broken)? else { break };
            let Some((source, piece)) = Source::of(entry) else { continue };
            if before.get(&source.task).is_some_and(|last| piece.time_ns <= *last) {
                continue;
            }
            self.last.insert(source.task.clone(), piece.time_ns);
            let whole = self.joiner.add(source.clone(), piece);
            if whole.is_some_and(|line| printer.print(&source, line).is_err()) {
                return Ok(false);
            }
        }
        let mut rest = std::mem::replace(&mut self.joiner, Joiner::new()).rest();
        Ok(rest.try_for_each(|(source, line)| printer.print(&source, line)).is_ok())
    }
}

/// Where a line comes from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    slot: u32,
    task: String,
    node: String,
    stderr: bool,
}

impl Source {
    fn of(entry: ServiceLogsResponse) -> Option<(Source, LogLine)> {
        let line = entry.line?;
        Some((
            Source { slot: entry.slot, task: entry.task_id, node: entry.node_name, stderr: line.stderr },
            line,
        ))
    }
}

struct Printer {
    args: Args,
    format: Format,
    colour: bool,
}

impl Printer {
    fn print(&self, source: &Source, line: LogLine) -> io::Result<()> {
        if self.format == Format::Json {
            let Source { slot, task, node, .. } = source.clone();
            let line = Line { task, slot, node, line: JsonLine::from(line) };
            let text = serde_json::to_string(&line).unwrap_or_default();
            return output::bytes(format!("{text}\n").as_bytes(), false);
        }
        let mut text = self.prefix(source).into_bytes();
        text.extend_from_slice(self.args.which.prefix(&line).as_bytes());
        text.extend_from_slice(&line.data);
        text.push(b'\n');
        output::bytes(&text, line.stderr)
    }

    fn prefix(&self, source: &Source) -> String {
        if self.args.raw {
            return String::new();
        }
        let id = match (self.args.no_task_ids, self.args.no_trunc) {
            (true, _) => String::new(),
            (false, true) => format!(".{}", source.task),
            (false, false) => format!(".{}", rows::short(&source.task)),
        };
        let text = format!("{}.{}{id}@{} | ", self.args.service, source.slot, source.node);
        // Six colours that read on dark and on light grounds.
        let code = 31 + source.slot % 6;
        if self.colour { format!("\x1b[{code}m{text}\x1b[0m") } else { text }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Words {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn a_prefix_names_service_slot_task_and_node() {
        let source = Source { slot: 3, task: "abcdefghijklmnop".into(), node: "n1".into(), stderr: false };
        let prefix = |words: &str| {
            let args = Words::try_parse_from(words.split(' ')).unwrap().args;
            Printer { args, format: Format::Table, colour: false }.prefix(&source)
        };
        assert_eq!(prefix("logs web"), "web.3.abcdefghijkl@n1 | ");
        assert_eq!(prefix("logs --no-trunc web"), "web.3.abcdefghijklmnop@n1 | ");
        assert_eq!(prefix("logs --no-task-ids web"), "web.3@n1 | ");
        assert_eq!(prefix("logs --raw web"), "");
    }
}
