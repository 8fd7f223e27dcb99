//! `ctl network rm`.

use std::process::ExitCode;

use proto::v1::RemoveNetworkRequest;

use super::cluster;
use crate::cmd::container::several::Failures;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Remove networks
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Ignore networks that do not exist
    #[arg(long, short = 'f')]
    force: bool,
    /// Network names or IDs
    #[arg(required = true)]
    networks: Vec<String>,
}

/// Removes each network that can be removed.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let is_one = args.networks.len() == 1;
    let mut failures = Failures::default();
    for network in args.networks {
        match remove(global, &network).await {
            Ok(()) => output::line(&network),
            Err(error) if args.force && error.kind == Kind::NotFound => {}
            Err(error) if is_one => return Err(error),
            Err(error) => failures.add(&network, error)?,
        }
    }
    Ok(failures.exit_code())
}

/// Where it is: on the host, or in the cluster.
async fn remove(global: &Global, network: &str) -> Result<(), CommandError> {
    let found = cluster::get(global, network).await?;
    let request = RemoveNetworkRequest { network: found.id };
    let control = if found.cluster { cluster::cluster(global).await? } else { None };
    match control {
        Some(mut control) => control.remove_network(request).await.map(drop)?,
        None => cluster::host(global).await?.remove_network(request).await.map(drop)?,
    }
    Ok(())
}
