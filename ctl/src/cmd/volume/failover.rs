//! `ctl volume failover`.

use std::process::ExitCode;

use proto::v1::FailOverVolumeRequest;

use super::cluster::{self, POLL};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, time};
use crate::terminal;

/// Replace a volume whose node is lost by its newest copy
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Volume name; those that the same tasks mount fail over with it
    name: String,
    /// Use the copy on this node instead of the newest
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
    /// Dry run: show what would be lost
    #[arg(long)]
    dry_run: bool,
    /// Do not ask
    #[arg(long, short = 'y')]
    yes: bool,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let name = &args.name;
    let mut client = cluster::client(global).await?;
    let request =
        FailOverVolumeRequest { name: name.clone(), to: args.to.unwrap_or_default(), dry_run: true };
    let plan = client.fail_over_volume(request.clone()).await?.into_inner();
    let loss = format!(
        "the copy on {} is of {}, {} s before {} was lost; what was written since is lost, and set aside if {} returns",
        plan.to,
        time::rfc3339(plan.as_of_ms),
        plan.loss_ms.div_ceil(1000),
        plan.from,
        plan.from
    );
    if args.dry_run {
        output::line(&loss);
        return Ok(ExitCode::SUCCESS);
    }
    if !args.yes && !terminal::stdin_is_terminal() {
        let error = CommandError::new(Kind::Usage, format!("volume {name} was not failed over"));
        return Err(error.hint(loss).hint("use --yes (-y) to go ahead"));
    }
    output::warnings(&[loss]);
    if !args.yes && !terminal::confirm("Continue?")? {
        return Err(CommandError::internal(format!("cancelled; volume {name} was not failed over")));
    }
    client.fail_over_volume(FailOverVolumeRequest { to: plan.to.clone(), dry_run: false, ..request }).await?;
    if plan.wait_ms != 0 {
        output::note(&format!(
            "waiting {} s for the lease of {} to end",
            plan.wait_ms.div_ceil(1000),
            plan.from
        ));
    }
    loop {
        match cluster::look(&mut client, name).await?.unwrap_or_default() {
            volume if volume.is_failing_over => tokio::time::sleep(2 * POLL).await,
            volume if volume.node == plan.to => break,
            volume => {
                let why = format!(
                    "volume {name} stays on node {}: that is back, or {} was lost too",
                    volume.node, plan.to
                );
                return Err(CommandError::new(Kind::NotConverged, why));
            }
        }
    }
    super::moving::wait_for_tasks(global, &mut client, &plan.volumes).await?;
    plan.volumes.iter().for_each(|volume| output::line(volume));
    Ok(ExitCode::SUCCESS)
}
