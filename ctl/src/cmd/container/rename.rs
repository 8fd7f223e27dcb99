//! `ctl container rename`.

use std::process::ExitCode;

use proto::v1::RenameContainerRequest;

use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Rename a container
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Container name or ID
    container: String,
    /// New name for the container
    name: String,
}

/// Renames it.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut agent = crate::cmd::agent(global).await?;
    let request = RenameContainerRequest { container: args.container, name: args.name.clone() };
    agent.rename_container(request).await?;
    output::line(&args.name);
    Ok(ExitCode::SUCCESS)
}
