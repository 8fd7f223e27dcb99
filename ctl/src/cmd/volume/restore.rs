//! `ctl volume clone` and `restore`: the data of another volume, a snapshot or a backup, in place or under a new name.

use std::process::ExitCode;

use proto::v1::{
    CreateClusterVolumeRequest, ListSnapshotsRequest, RestoreRequest, VolumeBackup, VolumeOrigin,
};

use super::cluster;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::moment;
use crate::output::{self, time};

/// Create a volume with the data of another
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

// This command also takes backups, as it did before there was `ctl backup restore`. The help leaves that out.
/// Return a volume to a snapshot
#[derive(Debug, clap::Args)]
#[command(mut_arg("at", |at| at.hide(true)))]
#[command(mut_arg("from", |from| from.hide(true)))]
#[command(mut_arg("secret", |secret| secret.hide(true)))]
pub struct Args {
    /// The snapshot; what the volume has now goes to the trash
    #[arg(value_name = "VOLUME@SNAPSHOT")]
    source: String,
    /// Create a new volume instead, and leave the volume as it is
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
#[derive(Debug, Default, clap::Args)]
pub(in crate::cmd) struct When {
    /// Take the newest backup until then: a time such as 2027-01-01T03:00:00Z, or an age such as 2h
    #[arg(long, value_name = "TIME", value_parser = moment::when)]
    at: Option<u64>,
    /// Dry run: show what would be restored, and change nothing
    #[arg(long)]
    pub(in crate::cmd) dry_run: bool,
}

impl When {
    /// The time of `--at`; 0 for the latest backups.
    pub(in crate::cmd) fn at_ms(&self) -> u64 {
        // Times are shown in whole seconds, and one that is typed as shown has to include its backup.
        self.at.map_or(0, |at_ns| at_ns / 1_000_000_000 * 1000 + 999)
    }
}

/// Backups that the cluster does not know of.
#[derive(Debug, Default, clap::Args)]
pub(in crate::cmd) struct Place {
    /// With --volume: look in this place, the `to` of an x-backup or another cluster's destination
    #[arg(long, value_name = "PLACE", requires = "secret")]
    from: Option<String>,
    /// With --from: the secret that has RESTIC_PASSWORD and the keys of the store
    #[arg(long, value_name = "SECRET", requires = "from")]
    secret: Option<String>,
}

impl Place {
    pub(in crate::cmd) fn is_given(&self) -> bool {
        self.from.is_some()
    }

    /// Names the backup `VOLUME@ID` in this place; for a volume alone, its latest.
    pub(in crate::cmd) fn origin(&self, source: &str) -> VolumeOrigin {
        let (volume, snapshot) = cluster::split(source);
        let repository = self
            .from
            .as_ref()
            .map(|place| format!("{}/{volume}", place.trim_end_matches('/')))
            .unwrap_or_default();
        VolumeOrigin {
            volume,
            snapshot,
            is_backup: true,
            repository,
            secret: self.secret.clone().unwrap_or_default(),
        }
    }
}

pub(super) async fn clone(global: &Global, args: CloneArgs) -> Result<ExitCode, CommandError> {
    let (volume, snapshot) = cluster::split(&args.source);
    create_and_print(
        global,
        args.name,
        args.opt,
        VolumeOrigin { volume, snapshot, ..VolumeOrigin::default() },
    )
    .await
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut origin = args.place.origin(&args.source);
    let known = cluster::known(global).await?.into_iter().find(|known| known.name == origin.volume);

    let mut snapshots = Vec::new();
    if let Some(known) = &known
        && known.is_node_ready
        && origin.repository.is_empty()
    {
        let request = ListSnapshotsRequest { volume: origin.volume.clone() };
        let listed = cluster::data(global, &known.node).await?.list_snapshots(request).await;
        snapshots
            .extend(listed.into_iter().flat_map(|listed| listed.into_inner().snapshots).map(|one| one.name));
        origin.is_backup = !snapshots.contains(&origin.snapshot);
    }

    let is_lost = known.is_some_and(|known| known.is_lost);
    if let Some(name) = args.name.filter(|name| *name != origin.volume || !is_lost) {
        return create_and_print(global, name, args.opt, origin).await;
    }

    let request = RestoreRequest { volumes: vec![origin.clone()], ..RestoreRequest::default() };
    match in_place(global, request, &args.when, &[]).await {
        // The ID of a backup is hexadecimal, so this name was meant as a snapshot's.
        Err(error) if origin.is_backup && !origin.snapshot.chars().all(|digit| digit.is_ascii_hexdigit()) => {
            return Err(error.hint(format!(
                "it has no snapshot {} either; a restore takes the snapshots along to the trash:  ctl volume trash",
                origin.snapshot
            )));
        }
        outcome => outcome?,
    }

    if !snapshots.is_empty() && !args.when.dry_run {
        output::note(&format!(
            "its snapshots ({}) are in the trash too; take a new one before you try again",
            snapshots.join(", ")
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Restores volumes under their own names, and waits until their services run again. `shown` are the warnings that a plan
/// has printed already.
pub(in crate::cmd) async fn in_place(
    global: &Global,
    request: RestoreRequest,
    when: &When,
    shown: &[String],
) -> Result<(), CommandError> {
    let restore = Box::pin(restore_and_wait(global, request, when, shown));
    if when.dry_run {
        return restore.await;
    }

    tokio::select! {
        outcome = restore => outcome,
        _ = tokio::signal::ctrl_c() => {
            let message = "stopped waiting; if its backups were fetched already, the restore continues";
            Err(CommandError::new(Kind::NotConverged, message)
                .hint("what it has replaced can be undeleted for a day:  ctl volume trash"))
        }
    }
}

async fn restore_and_wait(
    global: &Global,
    request: RestoreRequest,
    when: &When,
    shown: &[String],
) -> Result<(), CommandError> {
    let is_of_stack = !request.stack.is_empty();
    let request = RestoreRequest {
        at_ms: when.at_ms(),
        node: global.node.clone().unwrap_or_default(),
        dry_run: when.dry_run,
        ..request
    };
    let undo = super::undo::Undo::prepare(global, true).await;
    let mut restored = crate::cmd::backup::client(global).await?.restore(request).await?.into_inner();
    restored.warnings.retain(|warning| !shown.contains(warning));
    output::warnings(&restored.warnings);
    crate::cmd::backup::print(global, &restored.backups);
    if is_of_stack {
        note_time_apart(&restored.backups);
    }

    if !when.dry_run {
        let names: Vec<String> = restored.backups.into_iter().map(|one| one.volume).collect();
        undo.print(global, &names).await;
        let started =
            super::moving::wait_for_tasks(global, &mut cluster::client(global).await?, &names).await;
        started.map_err(|error| {
            error.hint("the restore is not called off, and ends by itself once that is mended:  ctl status")
        })?;
    }
    Ok(())
}

/// Says whether the backups of a stack's volumes are of one instant.
fn note_time_apart(backups: &[VolumeBackup]) {
    let mut times = Vec::from_iter(backups.iter().flat_map(|one| &one.backup).map(|one| one.created_at_ms));
    times.sort_unstable();
    let [first, .., last] = times[..] else { return };

    if first == last {
        output::note("the backups are of one instant");
    } else {
        output::warnings(&[format!(
            "the backups are up to {} apart; `ctl backup create --stack` makes them at one instant",
            time::age(first, last + 999)
        )]);
    }
}

async fn create_and_print(
    global: &Global,
    name: String,
    options: Vec<(String, String)>,
    origin: VolumeOrigin,
) -> Result<ExitCode, CommandError> {
    create(global, name.clone(), options, origin).await?;
    output::line(&name);
    Ok(ExitCode::SUCCESS)
}

/// Creates a volume with the data of `origin`, and waits for that data.
pub(in crate::cmd) async fn create(
    global: &Global,
    name: String,
    options: Vec<(String, String)>,
    origin: VolumeOrigin,
) -> Result<(), CommandError> {
    let request = CreateClusterVolumeRequest {
        name,
        node: global.node.clone().unwrap_or_default(),
        options: options.into_iter().collect(),
        origin: Some(origin),
        ..CreateClusterVolumeRequest::default()
    };
    cluster::create(global, request).await
}
