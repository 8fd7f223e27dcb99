//! `ctl volume inspect`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use proto::v1::GetVolumeRequest;
use tonic::Code;

use super::{cluster, records};
use crate::error::CommandError;
use crate::global::Global;
use crate::output::rows::VolumeRow;
use crate::output::rows::volume::{ClusterDetails, NodeVolumeRow};
use crate::output::shape::{self, Shape};
use crate::output::time;

/// Show details of volumes as JSON
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    scope: super::Scope,
    /// Volume names
    #[arg(required = true)]
    volumes: Vec<String>,
    /// Output format: json, or a Go template applied to each volume, such as '{{.Mountpoint}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
}

/// Prints each volume.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.scope.is_cluster(global)? {
        let rows =
            futures::future::try_join_all(args.volumes.into_iter().map(|name| of_cluster(global, name)))
                .await?;
        shape::documents(args.format.as_ref(), &rows)?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut client = super::volumes(global).await?;
    let mut rows = Vec::new();
    for name in args.volumes {
        let mut found = client.get_volume(GetVolumeRequest { name }).await?.into_inner().volume;
        if let Some(volume) =
            found.as_mut().filter(|volume| volume.driver == container_spec::mount::cluster::DRIVER)
        {
            let known = cluster::known_if_any(global).await?.unwrap_or_default();
            volume.options.extend(
                known.into_iter().filter(|known| known.name == volume.name).flat_map(|known| known.options),
            );
        }
        rows.extend(found.as_ref().map(VolumeRow::from));
    }
    shape::documents(args.format.as_ref(), &rows)?;
    Ok(ExitCode::SUCCESS)
}

async fn of_cluster(global: &Global, name: String) -> Result<NodeVolumeRow, CommandError> {
    let known = cluster::find(global, &name).await?;
    let mut volume = proto::v1::Volume { name: name.clone(), id: known.created_at_ms, ..Default::default() };
    if known.is_node_ready {
        let mut holder = super::volumes(&global.on_node(&known.node)).await?;
        match holder.get_volume(GetVolumeRequest { name }).await {
            Ok(found) => volume = found.into_inner().volume.unwrap_or_default(),
            // Its node has yet to get the data, or has lost it.
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => return Err(status.into()),
        }
    }
    let mut statuses = BTreeMap::new();
    for node in
        known.copies.iter().filter(|copy| copy.is_node_ready).map(|copy| &copy.node).chain([&known.node])
    {
        statuses.insert(node.clone(), cluster::status(global, node).await);
    }
    let details = ClusterDetails::new(&known, &statuses, time::now_ms());
    Ok(NodeVolumeRow::new(&volume, &known.node, &records::list(global).await?, Some(details)))
}
