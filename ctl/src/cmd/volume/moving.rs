//! `ctl volume move`.

use std::process::ExitCode;
use std::time::Duration;

use container_spec::notation;
use proto::v1::{CancelVolumeMoveRequest, MoveVolumeRequest, MoveVolumeResponse, PlanVolumeMoveRequest};

use super::cluster::{self, POLL};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, progress::Progress, rows::bytes};

/// Move a volume and its tasks to another node
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Volume name; those that the same tasks mount move with it
    name: String,
    /// Node to move it to
    #[arg(long, value_name = "NODE", required_unless_present = "cancel")]
    to: Option<String>,
    /// Dry run: show how much would be copied and how long the tasks would be stopped
    #[arg(long)]
    dry_run: bool,
    /// Limit the copy to so many bytes per second while the tasks run, such as 50m
    #[arg(long, value_name = "BYTES", value_parser = notation::size)]
    rate: Option<u64>,
    /// Give up, and start the tasks where they were, if they are stopped for longer than this
    #[arg(long, value_name = "DURATION", value_parser = notation::duration)]
    max_pause: Option<Duration>,
    /// Do not wait for the move
    #[arg(long, short = 'd')]
    detach: bool,
    /// Cancel the move in progress
    #[arg(long, conflicts_with_all = ["to", "dry_run"])]
    cancel: bool,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut client = cluster::client(global).await?;
    let name = args.name;
    let Some(to) = args.to else {
        client.cancel_volume_move(CancelVolumeMoveRequest { name: name.clone() }).await?;
        output::line(&name);
        return Ok(ExitCode::SUCCESS);
    };
    let max_pause_ms =
        args.max_pause.map_or(0, |pause| u64::try_from(pause.as_millis()).unwrap_or(u64::MAX).max(1));
    let request = MoveVolumeRequest {
        name: name.clone(),
        to,
        rate: args.rate.unwrap_or_default(),
        max_pause_ms,
        dry_run: args.dry_run,
    };
    let moving = client.move_volume(request).await?.into_inner();
    if args.dry_run {
        return forecast(global, &moving).await;
    }
    if !args.detach {
        tokio::select! {
            waited = Box::pin(wait(global, &mut client, &name, &moving)) => waited?,
            _ = tokio::signal::ctrl_c() => {
                output::note(&format!("stopped waiting; the move continues, unless you run  ctl volume move --cancel {name}"));
                return Ok(ExitCode::SUCCESS);
            }
        }
    }
    moving.volumes.iter().for_each(|volume| output::line(volume));
    Ok(ExitCode::SUCCESS)
}

async fn forecast(global: &Global, moving: &MoveVolumeResponse) -> Result<ExitCode, CommandError> {
    let mut source = cluster::data(global, &moving.from).await?;
    let mut pause_ms = 0;
    for name in &moving.volumes {
        let plan = source.plan_volume_move(PlanVolumeMoveRequest { name: name.clone() }).await?.into_inner();
        pause_ms += plan.pause_ms;
        output::line(&format!(
            "{name}: {} from {} to {}, about {} of it while the tasks are stopped",
            bytes(plan.bytes),
            moving.from,
            moving.to,
            bytes(plan.paused_bytes)
        ));
    }
    output::line(&format!(
        "expected pause: {} s, plus the time that the tasks take to stop and start",
        pause_ms.div_ceil(1000)
    ));
    Ok(ExitCode::SUCCESS)
}

async fn wait(
    global: &Global,
    client: &mut cluster::Client,
    name: &str,
    moving: &MoveVolumeResponse,
) -> Result<(), CommandError> {
    let mut progress = Progress::start(name);
    loop {
        let volume = cluster::look(client, name).await?.unwrap_or_default();
        let Some(current) = &volume.r#move else {
            if volume.node != moving.to {
                progress.clear();
                let why = format!("volume {name} stays on node {}: {}", volume.node, volume.move_error);
                return Err(CommandError::new(Kind::NotConverged, why));
            }
            break;
        };
        let mut all = cluster::status(global, &moving.to).await;
        all.retain(|status| moving.volumes.contains(&status.name));
        let expected: u64 = all.iter().map(|status| status.expected_bytes).sum::<u64>() >> 20;
        let received: u64 = all.iter().map(|status| status.received_bytes).sum::<u64>() >> 20;
        let step = if current.is_finishing { "MiB, the tasks are stopped" } else { "MiB copied" };
        progress.set(received.min(expected), expected, step);
        tokio::time::sleep(2 * POLL).await;
    }
    progress.finish();
    wait_for_tasks(global, client, &moving.volumes).await
}

/// Waits until the volumes are confirmed on their new node, and their services run there.
pub(super) async fn wait_for_tasks(
    global: &Global,
    client: &mut cluster::Client,
    volumes: &[String],
) -> Result<(), CommandError> {
    let mut services = std::collections::BTreeSet::new();
    for name in volumes {
        services.extend(cluster::confirmed(client, name).await?.services);
    }
    for other in cluster::all(client).await?.into_iter().filter(|other| other.is_lost) {
        for service in other.services.iter().filter(|service| services.remove(*service)) {
            output::warnings(&[format!(
                "service {service} still waits for volume {}; see `ctl status`",
                other.name
            )]);
        }
    }
    for service in services {
        crate::cmd::service::wait_until_running(global, &service).await?;
    }
    Ok(())
}
