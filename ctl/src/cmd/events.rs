//! `ctl events`: those of a host, or with `--cluster` those of the whole cluster.

use std::process::ExitCode;

use ctl_client::events::ClusterEvents;
use ctl_client::view::printable;
use ctl_client::view::status::ClusterEventView;
use proto::v1::FollowClusterEventsRequest;

use super::container;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::shape::{self, Shape};
use crate::output::{self, Format, time};

/// Stream events from a host, or from the whole cluster
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct Args {
    #[command(flatten)]
    common: container::EventsArgs,
    /// Show the events of the cluster, with cause and user. With --since, --until or --tail, print those and exit.
    /// Filters: type, event, service, stack, node, task, volume, user and severity
    #[arg(long, conflicts_with = "node")]
    cluster: bool,
    /// With --cluster: show only this many past events
    #[arg(long, short = 'n', value_name = "COUNT", requires = "cluster")]
    tail: Option<u32>,
    /// With --cluster: keep streaming after the past events of --since or --tail
    #[arg(long, requires = "cluster")]
    follow: bool,
}

impl Args {
    fn request(&self, now_ms: u64) -> FollowClusterEventsRequest {
        let since_ms = self.common.since.map(|ns| ns / 1_000_000);
        let until_ms = self.common.until.map(|ns| ns / 1_000_000);
        FollowClusterEventsRequest {
            since_ms,
            until_ms,
            tail: self.tail,
            after: None,
            follow: match until_ms {
                Some(until_ms) => until_ms > now_ms,
                None => self.follow || (since_ms.is_none() && self.tail.is_none()),
            },
            filters: self
                .common
                .filter
                .iter()
                .map(|filter| format!("{}={}", filter.key, filter.value))
                .collect(),
        }
    }
}

/// Prints events until the end that was asked for, or until Ctrl-C.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if !args.cluster {
        return container::all_events(global, args.common).await.map_err(|error| match error.is_no_agent() {
            true => error.hint("for the events of the whole cluster:  ctl events --cluster"),
            false => error,
        });
    }
    let events = ClusterEvents::new(global.into(), args.request(time::now_ms()));
    let shape = args.common.format.unwrap_or(Shape::Plain(global.output));
    tokio::select! {
        outcome = print(events, &shape) => outcome,
        _ = tokio::signal::ctrl_c() => Ok(ExitCode::SUCCESS),
    }
}

async fn print(mut events: ClusterEvents, shape: &Shape) -> Result<ExitCode, CommandError> {
    while let Some(batch) = events.next_batch().await? {
        for event in batch.into_iter().map(ClusterEventView::from) {
            let line = match shape {
                Shape::Plain(Format::Table) => event.to_string(),
                Shape::Plain(Format::Json) => {
                    output::escape_controls(&serde_json::to_string(&event).unwrap_or_default())
                }
                Shape::Lines(template) | Shape::Columns(template) => {
                    let filled = shape::filled(template, &serde_json::json!(event))?;
                    filled.split('\t').map(printable).collect::<Vec<_>>().join("\t")
                }
            };
            if output::bytes(format!("{line}\n").as_bytes(), false).is_err() {
                return Ok(ExitCode::from(output::READER_GONE));
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use crate::cli::{Cli, Command, parse};

    #[test]
    fn a_question_about_the_past_ends_by_itself() {
        for (flags, follows) in [
            ("", true),
            ("--since 50", false),
            ("--tail 5", false),
            ("--tail 5 --follow", true),
            ("--until 50", false),
            ("--since 50 --until 200", true),
        ] {
            let line: Vec<_> =
                format!("ctl events --cluster {flags}").split_whitespace().map(Into::into).collect();
            let Command::Events(short) = Cli::from_arg_matches(&parse(&line).unwrap()).unwrap().command
            else {
                panic!("another command");
            };
            assert_eq!(short.args.request(100_000).follow, follows, "{flags}");
        }
    }
}
