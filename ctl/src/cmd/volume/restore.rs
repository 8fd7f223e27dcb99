//! `ctl volume clone` and `restore`: the data of another volume, a snapshot or a backup, in place or under a new name.

use std::process::ExitCode;

use proto::v1::{CreateClusterVolumeRequest, ListSnapshotsRequest, RestoreRequest, VolumeOrigin};

use super::cluster;
use crate::error::CommandError;
use crate::global::Global;
use crate::moment;
use crate::output::{self, time};

/// Create a cluster volume with the data of another
#[derive(Debug, clap::Args)]
pub struct CloneArgs {
    /// VOLUME as it is now, or VOLUME@SNAPSHOT
    source: String,
    /// Name for the new volume
    name: String,
    /// Set an option of the new volume, such as size=20g; it has only the size of the source
    #[arg(long, value_name = "OPTION", value_parser = super::pair)]
    opt: Vec<(String, String)>,
}

/// Return a volume to a snapshot or a backup
#[derive(Debug, clap::Args)]
pub struct Args {
    /// VOLUME@ID of a snapshot or backup; a volume alone means its latest backup
    source: String,
    /// Create a new cluster volume instead, and leave the volume as it is
    #[arg(long = "as", value_name = "NAME", conflicts_with_all = ["at", "dry_run"])]
    name: Option<String>,
    #[command(flatten)]
    when: When,
    #[command(flatten)]
    place: Place,
    /// With --as: set an option of the new volume, such as size=20g
    #[arg(long, value_name = "OPTION", value_parser = super::pair, requires = "name")]
    opt: Vec<(String, String)>,
}

/// Which backups a restore in place takes.
#[derive(Debug, clap::Args)]
pub(in crate::cmd) struct When {
    /// Take the newest backup until then: a time such as 2027-01-01T03:00:00Z, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = moment::when)]
    at: Option<u64>,
    /// Dry run: show which backups would be restored
    #[arg(long)]
    dry_run: bool,
}

/// Backups that the cluster does not know of.
#[derive(Debug, clap::Args)]
pub(super) struct Place {
    /// Look in this place instead: the `to` of the volume's x-backup, or a cluster's destination
    #[arg(long, value_name = "PLACE", requires = "secret")]
    from: Option<String>,
    /// With --from: the secret that has RESTIC_PASSWORD and the keys of the store
    #[arg(long, value_name = "SECRET", requires = "from")]
    secret: Option<String>,
}

impl Place {
    /// Of `VOLUME@ID`, or of a volume alone.
    pub(super) fn origin(self, source: &str) -> VolumeOrigin {
        let (volume, snapshot) = cluster::split(source);
        let repository =
            self.from.map(|place| format!("{}/{volume}", place.trim_end_matches('/'))).unwrap_or_default();
        VolumeOrigin {
            volume,
            snapshot,
            is_backup: true,
            repository,
            secret: self.secret.unwrap_or_default(),
        }
    }
}

pub(super) async fn clone(global: &Global, args: CloneArgs) -> Result<ExitCode, CommandError> {
    let (volume, snapshot) = cluster::split(&args.source);
    create(global, args.name, args.opt, VolumeOrigin { volume, snapshot, ..VolumeOrigin::default() }).await
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut origin = args.place.origin(&args.source);
    let known = cluster::known(global).await?.into_iter().find(|known| known.name == origin.volume);
    if let Some(known) = known.as_ref().filter(|known| known.is_node_ready && origin.repository.is_empty()) {
        let request = ListSnapshotsRequest { volume: origin.volume.clone() };
        let listed = cluster::data(global, &known.node).await?.list_snapshots(request).await;
        let snapshots = listed.map(|listed| listed.into_inner().snapshots).unwrap_or_default();
        origin.is_backup = !snapshots.iter().any(|snapshot| snapshot.name == origin.snapshot);
    }
    let is_lost = known.is_some_and(|known| known.is_lost);
    match args.name.filter(|name| *name != origin.volume || !is_lost) {
        Some(name) => create(global, name, args.opt, origin).await,
        None => {
            in_place(
                global,
                RestoreRequest { volumes: vec![origin], ..RestoreRequest::default() },
                &args.when,
            )
            .await
        }
    }
}

/// Restores volumes under their own names, and waits until their services run again.
pub(in crate::cmd) async fn in_place(
    global: &Global,
    request: RestoreRequest,
    when: &When,
) -> Result<ExitCode, CommandError> {
    // Times are shown in whole seconds, and one that is typed as shown has to include its backup.
    let at_ms = when.at.map_or(0, |at_ns| at_ns / 1_000_000_000 * 1000 + 999);
    let request = RestoreRequest {
        at_ms,
        node: global.node.clone().unwrap_or_default(),
        dry_run: when.dry_run,
        ..request
    };
    let restored = crate::cmd::backup::client(global).await?.restore(request).await?.into_inner();
    output::warnings(&restored.warnings);
    crate::cmd::backup::print(global, &restored.backups);
    let times = || restored.backups.iter().flat_map(|one| &one.backup).map(|backup| backup.created_at_ms);
    match times().min().zip(times().max()).filter(|_| restored.backups.len() > 1) {
        Some((first, last)) if first == last => output::note("the backups are of one instant"),
        Some((first, last)) => output::warnings(&[format!(
            "the backups are up to {} apart; `ctl stack backup` makes them at one instant",
            time::age(first, last + 999)
        )]),
        None => {}
    }
    if !when.dry_run {
        let names: Vec<String> = restored.backups.into_iter().map(|one| one.volume).collect();
        output::note(&format!(
            "what is replaced stays in the trash for a day:  ctl volume undelete {}",
            names.join(" ")
        ));
        super::moving::wait_for_tasks(global, &mut cluster::client(global).await?, &names).await?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn create(
    global: &Global,
    name: String,
    options: Vec<(String, String)>,
    origin: VolumeOrigin,
) -> Result<ExitCode, CommandError> {
    let request = CreateClusterVolumeRequest {
        name: name.clone(),
        node: global.node.clone().unwrap_or_default(),
        options: options.into_iter().collect(),
        origin: Some(origin),
        ..CreateClusterVolumeRequest::default()
    };
    cluster::create(global, request).await?;
    output::line(&name);
    Ok(ExitCode::SUCCESS)
}
