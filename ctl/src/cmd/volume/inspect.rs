//! `ctl volume inspect`.

use std::process::ExitCode;

use proto::v1::GetVolumeRequest;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::rows::VolumeRow;
use crate::output::shape::{self, Shape};

/// Show details of volumes as JSON
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Volume names
    #[arg(required = true)]
    volumes: Vec<String>,
    /// Output format: json, or a Go template applied to each volume, such as '{{.Mountpoint}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
}

/// Prints each volume.
///
/// # Errors
/// When there is no such volume.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut client = super::volumes(global).await?;
    let mut rows = Vec::new();
    for name in args.volumes {
        let found = client.get_volume(GetVolumeRequest { name }).await?.into_inner().volume;
        rows.extend(found.as_ref().map(VolumeRow::from));
    }
    shape::documents(args.format.as_ref(), &rows)?;
    Ok(ExitCode::SUCCESS)
}
