//! `ctl volume clone` and `restore`: a new cluster volume with the data of another, of a snapshot, or of a backup.

use std::process::ExitCode;

use proto::v1::{CreateClusterVolumeRequest, ListSnapshotsRequest, VolumeOrigin};

use super::cluster;
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Create a cluster volume with the data of another
#[derive(Debug, clap::Args)]
pub struct CloneArgs {
    /// VOLUME as it is now, or VOLUME@SNAPSHOT
    source: String,
    /// Name for the new volume
    name: String,
    /// Set an option of the new volume, such as size=20g; it has only the size of the source
    #[arg(long, value_name = "OPTION", value_parser = super::pair)]
    opt: Vec<(String, String)>,
}

/// Create a cluster volume from a snapshot or a backup
#[derive(Debug, clap::Args)]
pub struct Args {
    /// VOLUME@ID of a snapshot or backup; a volume alone means its latest backup
    source: String,
    /// Name for the new volume
    #[arg(long = "as", value_name = "NAME")]
    name: String,
    /// Restore a volume that this cluster does not have, from the `to` of its x-backup
    #[arg(long, value_name = "PLACE", requires = "secret")]
    from: Option<String>,
    /// With --from: the secret that has RESTIC_PASSWORD and the keys of the store
    #[arg(long, value_name = "SECRET", requires = "from")]
    secret: Option<String>,
    /// Set an option of the new volume, such as size=20g
    #[arg(long, value_name = "OPTION", value_parser = super::pair)]
    opt: Vec<(String, String)>,
}

pub(super) async fn clone(global: &Global, args: CloneArgs) -> Result<ExitCode, CommandError> {
    let (volume, snapshot) = cluster::split(&args.source);
    create(global, args.name, args.opt, VolumeOrigin { volume, snapshot, ..VolumeOrigin::default() }).await
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let (volume, snapshot) = cluster::split(&args.source);
    let mut origin = VolumeOrigin { volume, snapshot, is_backup: true, ..VolumeOrigin::default() };
    if let Some((place, secret)) = args.from.zip(args.secret) {
        origin.repository = format!("{}/{}", place.trim_end_matches('/'), origin.volume);
        origin.secret = secret;
    } else if let known = cluster::find(global, &origin.volume).await?
        && known.is_node_ready
    {
        let request = ListSnapshotsRequest { volume: origin.volume.clone() };
        let listed = cluster::data(global, &known.node).await?.list_snapshots(request).await;
        let snapshots = listed.map(|listed| listed.into_inner().snapshots).unwrap_or_default();
        origin.is_backup = !snapshots.iter().any(|snapshot| snapshot.name == origin.snapshot);
    }
    create(global, args.name, args.opt, origin).await
}

async fn create(
    global: &Global,
    name: String,
    options: Vec<(String, String)>,
    origin: VolumeOrigin,
) -> Result<ExitCode, CommandError> {
    let request = CreateClusterVolumeRequest {
        name: name.clone(),
        node: global.node.clone().unwrap_or_default(),
        options: options.into_iter().collect(),
        origin: Some(origin),
        ..CreateClusterVolumeRequest::default()
    };
    cluster::create(global, request).await?;
    output::line(&name);
    Ok(ExitCode::SUCCESS)
}
