//! `ctl volume resize`.

use std::process::ExitCode;

use proto::v1::ResizeClusterVolumeRequest;

use super::cluster;
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Grow a volume while it is in use
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Volume name
    name: String,
    /// Its new size, such as 40g
    #[arg(value_parser = container_spec::mount::cluster::size)]
    size: u64,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut client = cluster::client(global).await?;
    client
        .resize_cluster_volume(ResizeClusterVolumeRequest { name: args.name.clone(), size_bytes: args.size })
        .await?;
    cluster::confirmed(&mut client, &args.name).await?;
    output::line(&args.name);
    Ok(ExitCode::SUCCESS)
}
