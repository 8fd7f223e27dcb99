//! `ctl service logs`: the lines of all tasks, each with where it comes from.

use std::io;
use std::ops::ControlFlow;
use std::process::ExitCode;

use ctl_client::follow;
use proto::v1::{LogLine, ServiceLogsRequest, ServiceLogsResponse};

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
    let prefix = match args {
        Args { raw: true, .. } => Prefix::None,
        Args { no_task_ids: true, .. } => Prefix::Replica,
        Args { no_trunc: true, .. } => Prefix::FullTaskId,
        Args { .. } => Prefix::ShortTaskId,
    };
    print(global, &args.which, &args.service, prefix).await
}

/// Prints the logs of several services at once, without task IDs.
///
/// # Errors
/// When one of them does not exist.
pub(in crate::cmd) async fn of_services(
    global: &Global,
    which: &Which,
    services: Vec<String>,
) -> Result<ExitCode, CommandError> {
    let each = services.iter().map(|service| print(global, which, service, Prefix::Replica));
    let codes = futures::future::try_join_all(each).await?;
    Ok(codes.into_iter().find(|code| *code != ExitCode::SUCCESS).unwrap_or(ExitCode::SUCCESS))
}

async fn print(
    global: &Global,
    which: &Which,
    service: &str,
    prefix: Prefix,
) -> Result<ExitCode, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let request = ServiceLogsRequest {
        service: service.to_owned(),
        follow: which.follow,
        tail: which.tail.0,
        since_ms: which.since.unwrap_or(0) / 1_000_000,
        since_ns: which.since,
        until_ns: which.until,
        details: which.details,
    };
    let printer =
        Printer { service, which, prefix, format: global.output, colour: output::is_coloured(&io::stdout()) };
    let mut joiner = Joiner::new();
    let receive = |entry| {
        let Some((source, piece)) = Source::of(entry) else { return ControlFlow::Continue(()) };
        match joiner.add(source.clone(), piece).map(|line| printer.print(&source, line)) {
            Some(Err(_)) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    };
    let flow = tokio::select! {
        flow = follow::logs(&mut control, &request, receive) => flow?,
        _ = tokio::signal::ctrl_c() => return Ok(ExitCode::SUCCESS),
    };
    let is_printed = flow.is_continue()
        && joiner.rest().try_for_each(|(source, line)| printer.print(&source, line)).is_ok();
    Ok(if is_printed { ExitCode::SUCCESS } else { ExitCode::from(output::READER_GONE) })
}

/// How much a line says about its source.
#[derive(Debug, Clone, Copy)]
enum Prefix {
    None,
    Replica,
    ShortTaskId,
    FullTaskId,
}

impl Prefix {
    fn text(self, service: &str, source: &Source) -> Option<String> {
        let id = match self {
            Self::None => return None,
            Self::Replica => String::new(),
            Self::ShortTaskId => format!(".{}", rows::short(&source.task)),
            Self::FullTaskId => format!(".{}", source.task),
        };
        Some(format!("{service}.{}{id}@{} | ", source.slot, source.node))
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

struct Printer<'a> {
    service: &'a str,
    which: &'a Which,
    prefix: Prefix,
    format: Format,
    colour: bool,
}

impl Printer<'_> {
    fn print(&self, source: &Source, line: LogLine) -> io::Result<()> {
        if self.format == Format::Json {
            let Source { slot, task, node, .. } = source.clone();
            let line = Line { task, slot, node, line: JsonLine::from(line) };
            let text = serde_json::to_string(&line).unwrap_or_default();
            return output::bytes(format!("{text}\n").as_bytes(), false);
        }
        let mut text = self.prefix(source).into_bytes();
        text.extend_from_slice(self.which.prefix(&line).as_bytes());
        text.extend_from_slice(&line.data);
        text.push(b'\n');
        output::bytes(&text, line.stderr)
    }

    fn prefix(&self, source: &Source) -> String {
        let Some(text) = self.prefix.text(self.service, source) else { return String::new() };
        // Six colours that read on dark and on light grounds.
        let code = 31 + source.slot % 6;
        if self.colour { format!("\x1b[{code}m{text}\x1b[0m") } else { text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_names_service_slot_task_and_node() {
        let source = Source { slot: 3, task: "abcdefghijklmnop".into(), node: "n1".into(), stderr: false };
        let text = |prefix: Prefix| prefix.text("web", &source).unwrap_or_default();
        assert_eq!(text(Prefix::ShortTaskId), "web.3.abcdefghijkl@n1 | ");
        assert_eq!(text(Prefix::FullTaskId), "web.3.abcdefghijklmnop@n1 | ");
        assert_eq!(text(Prefix::Replica), "web.3@n1 | ");
        assert_eq!(text(Prefix::None), "");
    }
}
