//! `ctl service logs`: the lines of all tasks in the order of time, each with where it comes from.

use std::collections::BTreeSet;
use std::io;
use std::ops::ControlFlow;
use std::process::ExitCode;

use ctl_client::follow;
use proto::v1::{LogLine, ServiceLogsRequest, ServiceLogsResponse};

use crate::cmd::container::options::refused::{OfServiceLogs, Refused};
use crate::cmd::lines::{Joiner, JsonLine, Tail, Which};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format, rows};

/// Which lines of a service or a stack.
#[derive(Debug, clap::Args)]
pub(in crate::cmd) struct Selection {
    /// Which lines of each task.
    #[command(flatten)]
    which: Which,
    /// Show only lines that match this regular expression; start it with (?i) to ignore case
    #[arg(long, value_name = "PATTERN", allow_hyphen_values = true)]
    grep: Option<String>,
    /// Show only the tasks of this revision
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u64).range(1..))]
    revision: Option<u64>,
    /// Print lines without the prefix that shows their source, as Compose's option of this name does
    #[arg(long, hide = true)]
    no_log_prefix: bool,
    /// Print no colours, as Compose's option of this name does
    #[arg(long, hide = true)]
    no_color: bool,
    /// What tasks wrote to standard error is printed on standard output too, as Compose does.
    #[arg(skip)]
    pub(in crate::cmd) is_one_stream: bool,
}

impl Selection {
    /// The last lines of each task since that time, and all that follow.
    pub(in crate::cmd) fn following(since_ms: u64) -> Self {
        let which = Which {
            follow: true,
            tail: Tail(Some(100)),
            since: Some(since_ms.saturating_mul(1_000_000)),
            until: None,
            timestamps: false,
            details: false,
        };
        Self { which, grep: None, revision: None, no_log_prefix: false, no_color: false, is_one_stream: true }
    }

    /// The prefix for the lines of a stack.
    pub(in crate::cmd) fn prefix(&self) -> Prefix {
        if self.no_log_prefix { Prefix::None } else { Prefix::Replica }
    }

    /// Without a service or a stack.
    pub(in crate::cmd) fn request(&self) -> ServiceLogsRequest {
        let which = &self.which;
        ServiceLogsRequest {
            follow: which.follow,
            tail: which.tail.0,
            since_ms: which.since.unwrap_or(0) / 1_000_000,
            since_ns: which.since,
            until_ns: which.until,
            details: which.details,
            grep: self.grep.clone().unwrap_or_default(),
            revision: self.revision.unwrap_or(0),
            notices: true,
            ..ServiceLogsRequest::default()
        }
    }
}

/// Show the logs of a service's tasks, including replaced and removed ones
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Which lines.
    #[command(flatten)]
    selection: Selection,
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
    service: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    task: String,
    slot: u32,
    node: String,
    #[serde(flatten)]
    line: JsonLine,
}

/// Prints lines until there are no more, or until Ctrl-C.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let prefix = match args {
        Args { raw: true, .. } | Args { selection: Selection { no_log_prefix: true, .. }, .. } => {
            Prefix::None
        }
        Args { no_task_ids: true, .. } => Prefix::Replica,
        Args { no_trunc: true, .. } => Prefix::FullTaskId,
        Args { .. } => Prefix::ShortTaskId,
    };
    let request = ServiceLogsRequest { service: args.service, ..args.selection.request() };
    print(global, &args.selection, request, prefix, |_| true).await
}

/// Prints the lines of the services that `is_wanted` accepts by name, and warns of nodes that do not answer.
///
/// # Errors
/// When there is no such service or stack, or one of those nodes is known to have a task of it.
pub(in crate::cmd) async fn print(
    global: &Global,
    selection: &Selection,
    request: ServiceLogsRequest,
    prefix: Prefix,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<ExitCode, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let which = &selection.which;
    let printer = Printer {
        which,
        prefix,
        format: global.output,
        is_one_stream: selection.is_one_stream,
        colour: !selection.no_color && output::is_coloured(&io::stdout()),
    };
    let mut joiner = Joiner::new();
    let mut missing = BTreeSet::new();
    let receive = |entry: ServiceLogsResponse| {
        if !entry.node_error.is_empty() {
            output::warnings(&[format!(
                "cannot read the logs on node {}: {}",
                entry.node_name, entry.node_error
            )]);
            if !entry.task_id.is_empty() && !which.follow {
                missing.insert(entry.node_name.clone());
            }
        }
        let found = Source::of(entry, &request.service).filter(|(source, _)| is_wanted(&source.service));
        let Some((source, piece)) = found else { return ControlFlow::Continue(()) };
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
    if is_printed && !missing.is_empty() {
        let message = format!("the logs of the tasks on {} are missing", Vec::from_iter(missing).join(", "));
        return Err(CommandError::new(Kind::Unavailable, message).hint("check the nodes:  ctl node ls"));
    }
    Ok(if is_printed { ExitCode::SUCCESS } else { ExitCode::from(output::READER_GONE) })
}

/// How much a line says about its source.
#[derive(Debug, Clone, Copy)]
pub(in crate::cmd) enum Prefix {
    None,
    Replica,
    ShortTaskId,
    FullTaskId,
}

impl Prefix {
    fn text(self, source: &Source) -> Option<String> {
        let id = match self {
            Self::None => return None,
            Self::Replica => String::new(),
            Self::ShortTaskId => format!(".{}", rows::short(&source.task)),
            Self::FullTaskId => format!(".{}", source.task),
        };
        Some(format!("{}.{}{id}@{} | ", source.service, source.slot, source.node))
    }
}

/// Where a line comes from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    service: String,
    revision: Option<u64>,
    slot: u32,
    task: String,
    node: String,
    stderr: bool,
}

impl Source {
    /// An older controller names no service; it is then the one that was `asked` for.
    fn of(entry: ServiceLogsResponse, asked: &str) -> Option<(Source, LogLine)> {
        let line = entry.line?;
        let source = Source {
            service: if entry.service_name.is_empty() { asked.to_owned() } else { entry.service_name },
            revision: (entry.revision > 0).then_some(entry.revision),
            slot: entry.slot,
            task: entry.task_id,
            node: entry.node_name,
            stderr: line.stderr,
        };
        Some((source, line))
    }
}

struct Printer<'a> {
    which: &'a Which,
    prefix: Prefix,
    format: Format,
    colour: bool,
    is_one_stream: bool,
}

impl Printer<'_> {
    fn print(&self, source: &Source, line: LogLine) -> io::Result<()> {
        if self.format == Format::Json {
            let Source { service, revision, slot, task, node, .. } = source.clone();
            let line = Line { service, revision, task, slot, node, line: JsonLine::from(line) };
            let text = serde_json::to_string(&line).unwrap_or_default();
            return output::bytes(format!("{text}\n").as_bytes(), false);
        }
        let mut text = self.prefix(source).into_bytes();
        text.extend_from_slice(self.which.prefix(&line).as_bytes());
        text.extend_from_slice(&line.data);
        text.push(b'\n');
        output::bytes(&text, line.stderr && !self.is_one_stream)
    }

    fn prefix(&self, source: &Source) -> String {
        let Some(text) = self.prefix.text(source) else { return String::new() };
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
        let source = Source {
            service: "web".into(),
            revision: None,
            slot: 3,
            task: "abcdefghijklmnop".into(),
            node: "n1".into(),
            stderr: false,
        };
        let text = |prefix: Prefix| prefix.text(&source).unwrap_or_default();
        assert_eq!(text(Prefix::ShortTaskId), "web.3.abcdefghijkl@n1 | ");
        assert_eq!(text(Prefix::FullTaskId), "web.3.abcdefghijklmnop@n1 | ");
        assert_eq!(text(Prefix::Replica), "web.3@n1 | ");
        assert_eq!(text(Prefix::None), "");
    }
}
