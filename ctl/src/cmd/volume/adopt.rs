//! `ctl volume adopt`.

use std::process::ExitCode;

use proto::v1::{AdoptPathRequest, AdoptVolumeRequest};

use super::cluster;
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Hand a volume that only its node knows to the cluster, so that tasks follow it
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Name of the volume on the node that --node names, or a host path whose disk is gone for good
    name: String,
    /// Set an option of the driver cluster, such as size=20g or copies=2 (on other nodes, so three have the data)
    #[arg(long, value_name = "OPTION", value_parser = super::pair)]
    opt: Vec<(String, String)>,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let node =
        global.node.clone().ok_or_else(|| super::usage("name the node that has the volume with --node"))?;

    if args.name.starts_with('/') {
        if !args.opt.is_empty() {
            return Err(super::usage("a host path has no options; leave out --opt"));
        }
        cluster::data(global, &node).await?.adopt_path(AdoptPathRequest { path: args.name.clone() }).await?;
        output::line(&args.name);
        return Ok(ExitCode::SUCCESS);
    }

    let mut client = cluster::client(global).await?;
    client
        .adopt_volume(AdoptVolumeRequest {
            name: args.name.clone(),
            node,
            options: args.opt.into_iter().collect(),
        })
        .await?;
    cluster::confirmed(&mut client, &args.name).await?;
    output::line(&args.name);
    Ok(ExitCode::SUCCESS)
}
