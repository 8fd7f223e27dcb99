//! `ctl node drain`.

use std::process::ExitCode;
use std::time::Duration;

use proto::v1::{ListTasksRequest, Task, TaskState, node::Availability, plan_service_request::Change};

use super::data::{self, Leaving};
use super::update;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, progress::Progress};

/// Between two looks at what is left.
const PAUSE: Duration = Duration::from_millis(500);

/// Move all tasks off a node and wait until it is empty
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Dry run: show which tasks would move to which nodes, without moving them
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before leaving volumes behind; services that need them stop until the node is activated
    #[arg(long, short = 'y')]
    yes: bool,
    /// Do not wait for the tasks to move
    #[arg(long, short = 'd')]
    detach: bool,
    /// Timeout for waiting, in seconds; the drain continues after it expires
    #[arg(long, default_value_t = 600, value_name = "SECONDS")]
    timeout: u64,
    /// Node name or ID
    node: String,
}

/// Drains it and waits.
///
/// # Errors
/// When there is no such node, or tasks are left on it.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.dry_run {
        output::warnings(&data::left_behind(global, &args.node, Leaving::Drain).await?);
        return crate::cmd::service::plan::show(global, Change::Drain(args.node)).await;
    }
    data::confirm(global, &args.node, Leaving::Drain, args.yes).await?;
    let name = begin(global, args.node).await?;
    if !args.detach {
        tokio::select! {
            waited = wait(global, &name, args.timeout) => waited?,
            _ = tokio::signal::ctrl_c() => {
                output::note("stopped waiting; the drain continues in the background");
                return Ok(ExitCode::SUCCESS);
            }
        }
    }
    output::line(&name);
    Ok(ExitCode::SUCCESS)
}

/// Drains a node and waits that many seconds for it to be empty.
pub(super) async fn drain(global: &Global, node: &str, timeout: u64) -> Result<(), CommandError> {
    wait(global, &begin(global, node.to_owned()).await?, timeout).await
}

/// Returns the node's name.
async fn begin(global: &Global, node: String) -> Result<String, CommandError> {
    let mut steer = crate::cmd::steer(global).await?;
    let request = proto::v1::UpdateNodeRequest { node, ..update::make(Availability::Drain) };
    Ok(steer.update_node(request).await?.into_inner().node.unwrap_or_default().name)
}

async fn wait(global: &Global, name: &str, timeout: u64) -> Result<(), CommandError> {
    tokio::time::timeout(Duration::from_secs(timeout), empty(global, name)).await.unwrap_or_else(|_| {
        let text = format!("node {name} still has tasks after {timeout}s");
        Err(CommandError::new(Kind::NotConverged, text).hint("see why:  ctl service explain SERVICE"))
    })
}

/// Returns when nothing runs there any more.
async fn empty(global: &Global, name: &str) -> Result<(), CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let mut progress = Progress::start(name);
    let mut most = 0;
    let lives = |task: &&Task| task.state < TaskState::Complete as i32;
    loop {
        let request = ListTasksRequest { node: name.to_owned(), ..ListTasksRequest::default() };
        let tasks = control.list_tasks(request).await?.into_inner().tasks;
        let left = tasks.iter().filter(lives).count() as u64;
        most = left.max(most);
        let next = tasks.iter().find(lives).map(|task| format!("{}.{}", task.service_name, task.slot));
        progress.set(most - left, most, &next.unwrap_or_default());
        if left == 0 {
            progress.finish();
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
}
