//! `ctl network disconnect`.

use std::process::ExitCode;

use proto::v1::DisconnectNetworkRequest;

use crate::error::CommandError;
use crate::global::Global;

/// Disconnect a container from a network
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Disconnect even if the container no longer exists
    #[arg(long, short = 'f')]
    force: bool,
    /// Network name or ID
    network: String,
    /// Container name or ID
    container: String,
}

/// Takes it off, at once if it runs.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let request =
        DisconnectNetworkRequest { network: args.network, container: args.container, force: args.force };
    super::cluster::host(global).await?.disconnect_network(request).await?;
    Ok(ExitCode::SUCCESS)
}
