//! `ctl backup ls`.

use futures::{StreamExt as _, stream};
use proto::v1::backups_client::BackupsClient;
use proto::v1::{ClusterVolume, ListStateBackupsRequest, ListVolumeBackupsRequest};

use super::selection::{Selection, check_backed_up};
use crate::cmd::volume::cluster;
use crate::cmd::volume::restore::Place;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;
use crate::output::rows::backup::{self, BackupRow, STATE, Scope, is_backed_up};

/// Each listing runs restic on a node.
const MAX_PARALLEL: usize = 4;

/// List the backups of the cluster, a stack or a volume
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    place: Place,
}

/// The backups that were found, newest first, and why some repositories could not be read.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) rows: Vec<BackupRow>,
    pub(super) failures: Vec<CommandError>,
}

impl Listing {
    fn add(&mut self, content: &str, outcome: Result<Vec<BackupRow>, CommandError>) {
        match outcome {
            Ok(rows) => self.rows.extend(rows),
            Err(error) => {
                let message = format!("cannot list the backups of {content}: {}", error.message);
                self.failures.push(CommandError { message, ..error });
            }
        }
    }

    /// Warns of all failures but the last, and returns that.
    pub(super) fn check_complete(mut self) -> Result<(), CommandError> {
        let Some(last) = self.failures.pop() else { return Ok(()) };
        output::warnings(&Vec::from_iter(self.failures.into_iter().map(|error| error.message)));
        Err(last)
    }
}

pub(super) async fn run(global: &Global, args: Args) -> Result<(), CommandError> {
    let listing = find(global, &args.selection, &args.place).await?;
    // An empty table would say that there are no backups.
    if !listing.rows.is_empty() || listing.failures.is_empty() {
        output::list(global.output, &listing.rows);
    }
    listing.check_complete()
}

/// Lists the selected backups. One repository that cannot be read does not hide the others.
pub(super) async fn find(
    global: &Global,
    selection: &Selection,
    place: &Place,
) -> Result<Listing, CommandError> {
    let scope = selection.scope();
    check_place(&scope, place)?;
    let client = super::client(global).await?;
    let mut listing = Listing::default();

    if let Scope::Volume(name) = &scope {
        // The volume need not exist: its backups outlive it.
        let known = cluster::known(global).await?;
        let current = known.iter().find(|volume| volume.name == *name);
        listing.rows = of_volume(client, name, current, place).await?;
        if listing.rows.is_empty() && current.is_none() {
            output::warnings(&[format!(
                "there is neither a volume {name} nor a backup of one; `ctl volume ls --cluster` has the names"
            )]);
        }
    } else {
        let volumes = selection.volumes(global).await?;
        if selection.has_state(global, &super::policy(global).await?).await? {
            listing.add(&format!("the {STATE}"), of_state(client.clone()).await);
        } else {
            check_backed_up(&scope, &volumes)?;
        }

        let mut calls = Vec::new();
        for volume in volumes.iter().filter(|volume| is_backed_up(volume)) {
            let call = of_volume(client.clone(), &volume.name, Some(volume), place);
            calls.push(async move { (format!("volume {}", volume.name), call.await) });
        }
        let mut outcomes = stream::iter(calls).buffered(MAX_PARALLEL);
        while let Some((content, outcome)) = outcomes.next().await {
            listing.add(&content, outcome);
        }
    }

    backup::sort(&mut listing.rows);
    Ok(listing)
}

/// Only the cluster knows which volumes a stack has, so another place is searched for one volume at a time.
pub(super) fn check_place(scope: &Scope, place: &Place) -> Result<(), CommandError> {
    if place.is_given() && !matches!(scope, Scope::Volume(_)) {
        return Err(CommandError::new(Kind::Usage, "--from needs --volume"));
    }
    Ok(())
}

pub(super) async fn of_state(mut client: BackupsClient) -> Result<Vec<BackupRow>, CommandError> {
    let listed = client.list_state_backups(ListStateBackupsRequest {}).await?.into_inner();
    Ok(listed.backups.iter().map(BackupRow::of_state).collect())
}

pub(super) async fn of_volume(
    mut client: BackupsClient,
    name: &str,
    current: Option<&ClusterVolume>,
    place: &Place,
) -> Result<Vec<BackupRow>, CommandError> {
    let listed = if place.is_given() {
        client.search_backups(place.origin(name)).await?
    } else {
        client.list_volume_backups(ListVolumeBackupsRequest { volume: name.to_owned() }).await?
    };

    output::warnings(&listed.get_ref().warnings);
    Ok(listed.get_ref().backups.iter().map(|backup| BackupRow::of_volume(name, current, backup)).collect())
}
