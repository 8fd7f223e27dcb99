//! `ctl node drain`.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use proto::v1::{
    ClusterVolume, ListTasksRequest, Task, TaskState, node::Availability, plan_service_request::Change,
};

use super::data::{self, Leaving};
use super::update;
use crate::cmd::volume::{cluster, records};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, progress::Progress};

/// Between two looks at what is left.
const PAUSE: Duration = Duration::from_millis(500);

/// Move all tasks and their volumes off a node and wait until it is empty
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Dry run: show which tasks would move to which nodes, without moving them
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before leaving behind volumes that cannot move; services that need them stop until the node is activated
    #[arg(long, short = 'y')]
    yes: bool,
    /// Do not wait for the tasks to move
    #[arg(long, short = 'd')]
    detach: bool,
    /// Timeout for waiting; the drain continues after it expires
    #[arg(long, default_value = "10m", value_name = "DURATION")]
    #[arg(value_parser = container_spec::notation::seconds::<u64>)]
    timeout: u64,
    /// Node name or ID
    node: String,
}

/// Drains it and waits.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.dry_run {
        output::warnings(&data::left_behind(global, &args.node, Leaving::Drain).await?);
        for volume in
            records::of_drain(global, &args.node).await?.iter().filter(|it| !it.drain_target.is_empty())
        {
            output::note(&format!(
                "volume {} moves to node {}, with its tasks",
                volume.name, volume.drain_target
            ));
        }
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
        let text = format!("node {name} still has tasks, or last copies of images, after {timeout}s");
        Err(CommandError::new(Kind::NotConverged, text).hint("see why:  ctl service explain SERVICE"))
    })
}

/// Returns when nothing runs there any more, and other nodes have its images.
async fn empty(global: &Global, name: &str) -> Result<(), CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let mut progress = Progress::start(name);
    let mut most = 0;
    // Volumes that an earlier look found about to move, and moving.
    let mut due = BTreeSet::new();
    let mut has_moved = BTreeSet::new();
    let lives = |task: &&Task| task.state < TaskState::Complete as i32;
    loop {
        let request = ListTasksRequest { node: name.to_owned(), ..ListTasksRequest::default() };
        let tasks = control.list_tasks(request).await?.into_inner().tasks;
        let volumes = cluster::list(global).await?;
        let is_here = |volume: &&ClusterVolume| volume.node == name;
        // The leader may not have started their moves yet.
        let mut waiting = records::of_drain(global, name).await?;
        waiting.retain(|volume| !volume.drain_target.is_empty());
        let has_failed = |volume: &&ClusterVolume| {
            let was_due = due.contains(&volume.name) && !volume.move_error.is_empty();
            volume.r#move.is_none() && (was_due || has_moved.contains(&volume.name))
        };
        if let Some(stuck) = volumes.iter().filter(is_here).find(has_failed) {
            let text = format!("volume {} could not leave node {name}: {}", stuck.name, stuck.move_error);
            return Err(CommandError::new(Kind::NotConverged, text)
                .hint("its tasks keep running there, and the drain keeps trying"));
        }
        let is_moving = |volume: &&ClusterVolume| match volume.node == name {
            true => volume.r#move.is_some(),
            false => {
                has_moved.contains(&volume.name)
                    && volume.is_node_ready
                    && volume.is_pending
                    && volume.error.is_empty()
            }
        };
        let moving: Vec<String> =
            volumes.iter().filter(is_moving).map(|volume| volume.name.clone()).collect();
        let images =
            Some(data::last_copies(global, name).await?).filter(|last| last.can_move).unwrap_or_default();
        let left =
            (tasks.iter().filter(lives).count() + moving.len().max(waiting.len())) as u64 + images.count;
        due.extend(waiting.into_iter().map(|volume| volume.name));
        has_moved.extend(moving);
        most = left.max(most);
        let next = tasks.iter().find(lives).map(|task| format!("{}.{}", task.service_name, task.slot));
        progress.set(most - left, most, &next.or(images.images.into_iter().next()).unwrap_or_default());
        if left == 0 {
            progress.finish();
            return Ok(());
        }
        tokio::time::sleep(PAUSE).await;
    }
}
