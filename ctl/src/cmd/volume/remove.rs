//! `ctl volume rm`.

use std::process::ExitCode;

use proto::v1::RemoveVolumeRequest;
use tonic::Code;

use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Remove volumes and their data
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Ignore volumes that do not exist
    #[arg(long, short = 'f')]
    force: bool,
    /// Volume names
    #[arg(required = true)]
    volumes: Vec<String>,
}

/// Removes each volume; the first failure ends it.
///
/// # Errors
/// When there is no such volume, or containers have it.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut client = super::volumes(global).await?;
    for name in args.volumes {
        match client.remove_volume(RemoveVolumeRequest { name: name.clone() }).await {
            Err(status) if args.force && status.code() == Code::NotFound => {}
            removed => {
                removed?;
            }
        }
        output::line(&name);
    }
    Ok(ExitCode::SUCCESS)
}
