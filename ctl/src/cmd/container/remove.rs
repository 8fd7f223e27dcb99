//! `ctl container rm`.

use std::process::ExitCode;

use proto::v1::RemoveContainerRequest;

use super::options::refused::{OfRemove, Refused};
use super::several::{Containers, each};
use crate::error::CommandError;
use crate::global::Global;

/// Remove containers
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Kill and remove containers that are still running
    #[arg(long, short = 'f')]
    force: bool,
    /// Also remove their anonymous volumes, unless another container uses them
    #[arg(long, short = 'v')]
    volumes: bool,
    /// What is known and not taken.
    #[command(flatten)]
    refused: Refused<OfRemove>,
    /// Which containers.
    #[command(flatten)]
    containers: Containers,
}

/// Removes each container.
///
/// # Errors
/// When there is no such container, or it runs and `--force` is not given.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let agent = crate::cmd::agent(global).await?;
    let force = args.force;
    let volumes = args.volumes;
    each(args.containers.containers, async |container| {
        let request = RemoveContainerRequest { container, force, volumes };
        agent.clone().remove_container(request).await.map(drop)
    })
    .await
}
