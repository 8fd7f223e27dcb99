//! `ctl volume rm`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use compose::STACK_LABEL;
use proto::v1::{GetVolumeRequest, RemoveVolumeRequest, StackVolume};
use tokio::time::timeout;
use tonic::Code;

use super::cluster::CLUSTER_TIMEOUT;
use super::{cluster, records};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Remove volumes and their data
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Ignore volumes that do not exist
    #[arg(long, short = 'f')]
    force: bool,
    /// Delete the data at once, instead of keeping it in the trash for a day
    #[arg(long)]
    now: bool,
    #[command(flatten)]
    scope: super::Scope,
    /// Volume names
    #[arg(required = true)]
    volumes: Vec<String>,
}

/// Removes each volume; the first failure ends it.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let means_cluster = args.scope.is_cluster(global)?;
    for name in &args.volumes {
        let removed = if means_cluster {
            of_cluster(global, name, args.now).await
        } else {
            of_host(global, name, args.now).await
        };
        match removed {
            Err(error) if args.force && error.kind == Kind::NotFound => {}
            removed => removed?,
        }
        output::line(name);
    }
    Ok(ExitCode::SUCCESS)
}

async fn of_host(global: &Global, name: &str, now: bool) -> Result<(), CommandError> {
    let mut client = super::volumes(global).await?;
    let found = client.get_volume(GetVolumeRequest { name: name.to_owned() }).await;
    let found = found.ok().and_then(|found| found.into_inner().volume);
    if found.as_ref().is_none_or(|volume| volume.driver == container_spec::mount::cluster::DRIVER)
        && let Ok(Ok(_)) = timeout(CLUSTER_TIMEOUT, cluster::find(global, name)).await
        && (found.is_some() || global.node.is_none())
    {
        return cluster::remove(global, name, now).await;
    }
    let is_plain = found.is_some_and(|volume| volume.id == 0 && !volume.labels.contains_key(STACK_LABEL));
    let removed = client.remove_volume(RemoveVolumeRequest { name: name.to_owned(), now }).await;
    let is_missing = removed.as_ref().is_err_and(|status| status.code() == Code::NotFound);
    // The host's own volumes are removed also while there is no cluster to ask.
    if (removed.is_ok() && !is_plain || is_missing)
        && let Ok(Ok(records)) = timeout(CLUSTER_TIMEOUT, named(global, name)).await
        && records::forget_removed(global, &records).await? > 0
    {
        return Ok(());
    }
    removed?;
    Ok(())
}

/// Removes a stack's volume from the one node that has it, or forgets one that was lost with its node.
async fn of_cluster(global: &Global, name: &str, now: bool) -> Result<(), CommandError> {
    let known = cluster::known(global).await?.into_iter().find(|volume| volume.name == name);
    if !now {
        output::warnings(&cluster::no_room_in_trash(&known));
    }

    match known {
        // Its node knows of containers that use it.
        Some(volume) if volume.is_plain && !volume.is_lost => {
            return of_host(&global.on_node(&volume.node), name, now).await;
        }
        Some(_) => return cluster::remove(global, name, now).await,
        None => {}
    }
    let records = named(global, name).await?;
    let name_a_node =
        format!("find it with `ctl volume ls`, and name its node:  ctl volume rm --node NODE {name}");
    if records.is_empty() {
        return Err(
            CommandError::new(Kind::NotFound, format!("no stack has a volume {name}")).hint(name_a_node)
        );
    }
    if records::forget_removed(global, &records).await? > 0 {
        return Ok(());
    }
    let nodes: BTreeSet<&String> = records.iter().flat_map(|record| &record.nodes).collect();
    match nodes.first().filter(|_| nodes.len() == 1) {
        Some(node) => of_host(&global.on_node(node), name, now).await,
        None => Err(super::usage(format!("several nodes have a volume {name}")).hint(name_a_node)),
    }
}

async fn named(global: &Global, name: &str) -> Result<Vec<StackVolume>, CommandError> {
    let mut records = records::list(global).await?;
    records.retain(|record| record.name == name);
    Ok(records)
}
