//! `ctl container stats`: what containers use, once a second until Ctrl-C. On a terminal the table stays in its place;
//! elsewhere each round is a table of its own, or a line of JSON for each container. What is no container of the host is
//! asked of the cluster.

mod cluster;

use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;
use std::time::Duration;

use ctl_client::Target;
use proto::v1::{ContainerUsageResponse, ListContainerUsageRequest};
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::client::Node;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::moment;
use crate::output::shape::{self, Named, Shape};
use crate::output::{self, Format, rows::UsageRow};

/// Between two rounds.
const ROUND: Duration = Duration::from_secs(1);
/// A rate needs two looks; so long between them when only one answer is wanted.
const GLANCE: Duration = Duration::from_millis(500);
/// Of an ID as tables show it.
const SHORT_ID_LENGTH: usize = 12;

/// Show resource usage of containers, or of services, tasks, nodes, volumes and routes
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Include containers that are not running
    #[arg(long, short = 'a', conflicts_with_all = ["cluster", "type", "since"])]
    all: bool,
    /// Print one sample and exit
    #[arg(long)]
    no_stream: bool,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
    /// Output format: table, json, a Go template with Docker's field names such as '{{.Name}} {{.CPUPerc}}',
    /// or table TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
    /// Show the services of the whole cluster instead of the host's containers; --type chooses other objects
    #[arg(long)]
    cluster: bool,
    /// Show the cluster's objects of this type instead of the host's containers
    #[arg(long, value_enum)]
    r#type: Option<cluster::Type>,
    /// Show the cluster's past usage since this time: a duration (12h), a timestamp or Unix time in seconds
    #[arg(long, value_name = "WHEN", value_parser = moment::when)]
    since: Option<u64>,
    /// Show past usage until this time [default: now]
    #[arg(long, value_name = "WHEN", value_parser = moment::when, requires = "since")]
    until: Option<u64>,
    /// Merge the past into at most this many rows per object; 0 merges nothing [default: 26, or 1 without names]
    #[arg(long, value_name = "N", requires = "since")]
    points: Option<u32>,
    /// Show only these: containers (names, IDs or ID prefixes), or services and tasks (web, web.1), or objects of --type
    #[arg(value_name = "CONTAINER|SERVICE")]
    names: Vec<String>,
}

type Answers = BTreeMap<String, ContainerUsageResponse>;

/// Shows what the host's containers use, or else the cluster's objects.
///
/// # Errors
/// When neither agent nor cluster can be asked, or something that was named does not exist.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let shape = args.format.clone().unwrap_or(Shape::Plain(global.output));
    let target = Target::from(global);
    let of_cluster = async |cluster| Box::pin(cluster::run(cluster, &args, &shape)).await;
    if args.cluster || args.r#type.is_some() || args.since.is_some() {
        if let Some(node) = &global.node {
            return Err(CommandError::new(
                Kind::Usage,
                "--node cannot be used with --cluster, --type or --since",
            )
            .hint(format!("for the node itself:  ctl stats --type node {node}")));
        }
        return of_cluster(target.cluster().await?).await;
    }
    let mut local = Containers::find(&target, &args).await;
    let may_mean_cluster = match &local {
        Ok(found) => args.names.iter().any(|name| found.is_only_a_prefix(name)),
        // Without names only if the context has no agent: one that is down is an error.
        Err(error) if error.is_no_agent() => !args.names.is_empty() || error.kind == Kind::Environment,
        Err(error) => error.kind == Kind::NotFound,
    };
    if may_mean_cluster && global.node.is_none() && global.agent_socket.is_none() && has_context(global) {
        let shown = async { of_cluster(target.cluster().await?).await }.await;
        let Err(remote) = shown else { return shown };
        local = local.map_err(|error| match error.kind == Kind::Environment || remote.kind == Kind::Usage {
            true => remote,
            false => error.hint(format!("in the cluster: {remote}")),
        });
    }
    watch(local?, &args, shape).await
}

fn has_context(global: &Global) -> bool {
    crate::context::Config::known().is_ok_and(|config| config.select(global.context.as_deref()).is_ok())
}

/// The containers that are meant, with their first sample.
struct Containers {
    agent: Node,
    request: ListContainerUsageRequest,
    first: Answers,
}

impl Containers {
    async fn find(target: &Target, args: &Args) -> Result<Self, CommandError> {
        let mut agent = target.agent().await?;
        let request = ListContainerUsageRequest {
            containers: args.names.clone(),
            all: args.all || !args.names.is_empty(),
        };
        let first = by_id(agent.list_container_usage(request.clone()).await?.into_inner().usages);
        Ok(Self { agent, request, first })
    }

    /// A service called `db` goes before a container whose ID happens to begin so.
    fn is_only_a_prefix(&self, name: &str) -> bool {
        name.len() < SHORT_ID_LENGTH
            && self.first.keys().any(|id| id.starts_with(name))
            && self.first.values().all(|usage| usage.name != name)
    }
}

async fn watch(containers: Containers, args: &Args, shape: Shape) -> Result<ExitCode, CommandError> {
    let Containers { mut agent, request, first: mut before } = containers;
    let mut ask = async || -> Result<Vec<ContainerUsageResponse>, CommandError> {
        Ok(agent.list_container_usage(request.clone()).await?.into_inner().usages)
    };
    if args.no_stream {
        sleep(GLANCE).await;
        shape::print(&shape, &rows(&ask().await?, &before, args.no_trunc))?;
        return Ok(ExitCode::SUCCESS);
    }
    let screen = Screen::new(shape);
    let mut interrupted = std::pin::pin!(tokio::signal::ctrl_c());
    let mut rounds = interval(ROUND);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The first is at once; what was just asked is shown in a moment, with rates.
    rounds.tick().await;
    loop {
        tokio::select! {
            _ = rounds.tick() => {}
            _ = &mut interrupted => return Ok(ExitCode::SUCCESS),
        }
        let now = match ask().await {
            Ok(now) => now,
            // All that were named have been removed: there is nothing more to see.
            Err(error) if error.kind == Kind::NotFound => return Ok(ExitCode::SUCCESS),
            Err(error) => return Err(error),
        };
        let text = screen.text(&rows(&now, &before, args.no_trunc))?;
        if output::bytes(text.as_bytes(), false).is_err() {
            return Ok(ExitCode::from(output::READER_GONE));
        }
        before = by_id(now);
    }
}

fn by_id(answers: Vec<ContainerUsageResponse>) -> Answers {
    answers.into_iter().map(|answer| (answer.id.clone(), answer)).collect()
}

fn rows(now: &[ContainerUsageResponse], before: &Answers, in_full: bool) -> Vec<UsageRow> {
    now.iter().map(|usage| UsageRow::new(usage, before.get(&usage.id), in_full)).collect()
}

/// Where the rounds are shown.
struct Screen {
    shape: Shape,
    is_terminal: bool,
}

impl Screen {
    fn new(shape: Shape) -> Self {
        Self { shape, is_terminal: output::is_drawable(&io::stdout()) }
    }

    /// What to print for a round.
    fn text(&self, rows: &[impl Named]) -> Result<String, CommandError> {
        if self.shape == Shape::Plain(Format::Json) {
            let line = |row| serde_json::to_string(row).unwrap_or_default() + "\n";
            return Ok(rows.iter().map(line).collect());
        }
        let text = self.shape.list(rows)?;
        Ok(if self.is_terminal { redrawn(&text) } else { text + "\n" })
    }
}

/// From the upper left corner: each line written over what was there, and the rest of the screen cleared.
fn redrawn(table: &str) -> String {
    let lines: String = table.lines().map(|line| format!("{line}\x1b[K\n")).collect();
    format!("\x1b[H{lines}\x1b[J")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_drawn_over_the_last_one() {
        assert_eq!(redrawn("A\nB"), "\x1b[HA\x1b[K\nB\x1b[K\n\x1b[J");
    }
}
