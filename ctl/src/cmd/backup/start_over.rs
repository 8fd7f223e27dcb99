//! `ctl backup start-over`: lets backups go on in a destination whose earlier backups are gone.

use proto::v1::StartBackupsOverRequest;

use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// Let backups go on in a destination whose earlier backups are gone
///
/// Backups fail when their folder or bucket no longer has the earlier ones, because that is how a share looks that is not
/// mounted. If they are gone for good, this makes the cluster forget them. Nothing is deleted.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The folder or bucket, as given to `ctl backup enable` or as `to` in x-backup
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    destination: String,
}

pub(super) async fn run(global: &Global, Args { destination }: Args) -> Result<(), CommandError> {
    let request = StartBackupsOverRequest { destination: destination.clone() };
    super::client(global).await?.start_backups_over(request).await?;

    output::note(&format!("the next backups go to whatever is in {destination} now; make them soon"));
    Ok(())
}
