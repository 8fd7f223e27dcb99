//! `ctl backup restore`: makes a plan from dry runs, shows it, asks, and restores exactly the backups that it showed.

use clap::builder::NonEmptyStringValueParser;
use proto::v1::{ClusterVolume, RestoreRequest, VolumeOrigin};

use super::list;
use super::selection::{Selection, with_ways_to_find};
use crate::cmd::usage;
use crate::cmd::volume::restore::{self, Place, When};
use crate::cmd::volume::{self, cluster};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::backup::restore::Plan;
use crate::output::rows::backup::{BackupRow, Scope};
use crate::output::{self, Format, rows};
use crate::terminal;

/// Return volumes to their backups; shows a plan and asks first
#[derive(Debug, clap::Args)]
pub struct Args {
    /// One backup as `ctl backup ls` names it, or its ID; with --stack, all its volumes return to that time
    #[arg(conflicts_with = "at", value_parser = NonEmptyStringValueParser::new())]
    backup: Option<String>,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    when: When,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
    /// Restore one volume's backup as a new volume, and leave the volume as it is
    #[arg(long = "as", value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    new_name: Option<String>,
    /// With --as: set an option of the new volume, such as size=20g
    #[arg(long, value_name = "OPTION", value_parser = volume::pair, requires = "new_name")]
    opt: Vec<(String, String)>,
    /// The node for a volume that is new or lost; by default the cluster chooses
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    #[command(flatten)]
    place: Place,
}

/// What the command line asks to restore.
#[derive(Debug, PartialEq, Eq)]
struct Choice {
    scope: Scope,
    /// The newest backups until this time; 0 for the latest.
    at_ms: u64,
    /// The ID of the backup, if the scope is one volume; empty to choose by time.
    id: String,
    /// The other cluster whose backups the time means; 0 for this one.
    lineage: u64,
}

impl Choice {
    fn by_time(scope: Scope, at_ms: u64) -> Self {
        Self { scope, at_ms, id: String::new(), lineage: 0 }
    }

    fn by_id(volume: &str, id: &str) -> Self {
        Self { id: id.to_owned(), ..Self::by_time(Scope::Volume(volume.to_owned()), 0) }
    }
}

pub(super) async fn run(global: &Global, args: Args) -> Result<(), CommandError> {
    if args.selection.state_only {
        return Err(state_cannot_be_restored_here(args.backup.as_deref()));
    }
    if !args.yes && !args.when.dry_run && !terminal::stdin_is_terminal() {
        return Err(usage("cannot ask for confirmation: standard input is not a terminal")
            .hint("see the plan with --dry-run, and use --yes (-y) to go ahead without the question"));
    }

    let global = &Global { node: args.node.clone(), ..global.clone() };
    let choice = choose(global, &args).await?;
    list::check_place(&choice.scope, &args.place)?;
    check_new_name(&choice.scope, args.new_name.as_deref())?;
    let known = cluster::known(global).await?;
    if let Some(name) = &args.new_name
        && known.iter().any(|volume| volume.name == *name && !volume.is_removed && !volume.is_lost)
    {
        return Err(usage(format!("volume {name} exists already; --as needs a new name")));
    }

    let plan = make_plan(global, &choice, &args.place, &known).await?;
    if let Some(name) = &args.backup {
        check_has_backup(&choice.scope, &plan, name)?;
    }

    show(global.output, &choice.scope, &plan, args.new_name.as_deref());
    if args.when.dry_run {
        if global.output == Format::Json {
            output::json(&plan.backups);
        }
        return Ok(());
    }
    if !args.yes && !terminal::confirm("Continue?")? {
        return Err(CommandError::internal("cancelled; nothing was restored"));
    }

    output::note("fetching the data; if the store fails, that is tried again for some minutes");
    let mut volumes = Vec::from_iter(plan.origins().iter().map(|origin| located(origin, &args.place)));
    if let Some(name) = args.new_name {
        // The scope is one volume, so the plan has one backup.
        restore::create(global, name.clone(), args.opt, volumes.swap_remove(0)).await?;
        output::result(global.output, &name, &plan.backups);
        return Ok(());
    }
    let request = RestoreRequest { volumes, ..RestoreRequest::default() };
    restore::in_place(global, request, &When::default(), &plan.warnings).await
}

/// The running controllers are the state, so it can only be restored into a new one.
fn state_cannot_be_restored_here(id: Option<&str>) -> CommandError {
    let backup = id.map(|id| format!(" --backup {id}")).unwrap_or_default();
    usage("the state is restored on the host of a new controller, not into a cluster that runs")
        .hint(format!(
            "from the cluster's backups:  controller restore DESTINATION --secret-file FILE --data-dir DIR{backup}"
        ))
        .hint("from a file:  controller restore PATH --passphrase-file FILE --data-dir DIR")
}

fn check_new_name(scope: &Scope, new_name: Option<&str>) -> Result<(), CommandError> {
    match (scope, new_name) {
        (Scope::Volume(volume), Some(name)) if volume == name => {
            Err(usage(format!("--as needs a new name; leave it out to restore {volume} under its own")))
        }
        (Scope::Volume(_), _) | (_, None) => Ok(()),
        (_, Some(_)) => Err(usage("--as restores one volume; name it with --volume")),
    }
}

/// A stack's backups are chosen by time, and the controllers pass over those of an earlier volume of the same name.
fn check_has_backup(scope: &Scope, plan: &Plan, name: &str) -> Result<(), CommandError> {
    if !matches!(scope, Scope::Stack(_)) || plan.backups.iter().any(|row| row.name == name || row.id == name)
    {
        return Ok(());
    }
    Err(CommandError::new(
        Kind::Invalid,
        format!("backup {name} does not go with the other backups of {scope}"),
    )
    .hint(format!("restore it by itself:  ctl backup restore {name}")))
}

/// Looks up the backup that the command line names, if it names one.
async fn choose(global: &Global, args: &Args) -> Result<Choice, CommandError> {
    let scope = args.selection.scope();
    let Some(name) = &args.backup else {
        return Ok(Choice::by_time(scope, args.when.at_ms()));
    };

    // This needs no listing, so it also finds the backup of a volume that was removed.
    if let Some((volume, id)) = name.split_once('@')
        && scope == Scope::Cluster
        && !id.is_empty()
    {
        return Ok(Choice::by_id(volume, id));
    }

    let listing = list::find(global, &args.selection, &args.place).await?;
    if let Some(row) = listing.rows.iter().find(|row| row.name == *name || row.id == *name) {
        return Ok(choice_for(scope, row));
    }
    listing.check_complete()?;
    Err(CommandError::new(Kind::NotFound, format!("{scope} has no backup {name}"))
        .hint(format!("list its backups:  ctl {}", scope.command("ls").join(" ")))
        .hint("for the latest backups of a stack or a volume, name only that, with --stack or --volume"))
}

/// A volume's backup restores that volume alone, unless a stack was named. A backup of the state stands for all volumes
/// as they were then: they are backed up just before it.
fn choice_for(scope: Scope, backup: &BackupRow) -> Choice {
    match (&scope, &backup.volume) {
        (Scope::Stack(_), _) | (_, None) => {
            Choice { lineage: backup.other_lineage, ..Choice::by_time(scope, backup.created_at_ms) }
        }
        (_, Some(volume)) => Choice::by_id(volume, &backup.id),
    }
}

/// The same backup, in the place that `--from` names.
fn located(origin: &VolumeOrigin, place: &Place) -> VolumeOrigin {
    VolumeOrigin { snapshot: origin.snapshot.clone(), ..place.origin(&origin.volume) }
}

async fn make_plan(
    global: &Global,
    choice: &Choice,
    place: &Place,
    known: &[ClusterVolume],
) -> Result<Plan, CommandError> {
    let mut client = super::client(global).await?;
    let (mut plan, dry_runs) = Plan::begin(&choice.scope, known, choice.at_ms);

    for mut request in dry_runs {
        request.node = global.node.clone().unwrap_or_default();
        request.lineage = choice.lineage;
        for origin in &mut request.volumes {
            origin.snapshot.clone_from(&choice.id);
            *origin = located(origin, place);
        }

        match client.restore(request).await {
            Ok(answer) => plan.add(answer.into_inner(), known),
            Err(status) if choice.scope == Scope::Cluster => {
                return Err(CommandError::from(status).hint(
                    "nothing was restored; restore stacks one by one:  ctl backup restore --stack STACK",
                ));
            }
            Err(status) if !known.iter().any(|volume| choice.scope.contains(volume, &[])) => {
                return Err(with_ways_to_find(status.into(), &choice.scope));
            }
            Err(status) => return Err(status.into()),
        }
    }

    if plan.backups.is_empty() {
        output::warnings(&plan.warnings);
        return Err(CommandError::new(Kind::NotFound, "no volume that a service mounts has a backup")
            .hint("see what is backed up:  ctl backup status"));
    }
    Ok(plan)
}

/// Prints the plan. With JSON, standard output is kept for the result.
fn show(format: Format, scope: &Scope, plan: &Plan, new_name: Option<&str>) {
    let text = describe(scope, plan, new_name);
    match format {
        Format::Table => output::line(&text),
        Format::Json => output::note(&text),
    }
    // The warnings are about the volume that would be replaced.
    if new_name.is_none() {
        output::warnings(&plan.warnings);
    }
}

fn describe(scope: &Scope, plan: &Plan, new_name: Option<&str>) -> String {
    let mut effects = match new_name {
        Some(name) => vec![format!(
            "The backup becomes the new volume {name}. No service stops, and nothing is replaced."
        )],
        None => plan.effects(),
    };
    if *scope == Scope::Cluster {
        effects.push(
            "Stacks, secrets and users stay as they are. Lost controllers are restored with:".to_owned(),
        );
        effects.push("  controller restore DESTINATION --secret-file FILE --data-dir DIR".to_owned());
    }

    let mut lines = vec![rows::printable(&format!("Restore {scope} from:"))];
    lines.extend(output::table(&plan.backups).lines().map(|line| format!("  {line}")));
    lines.extend(effects.iter().map(|effect| rows::printable(effect)));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use proto::v1::Snapshot;

    use super::*;

    fn snapshot() -> Snapshot {
        Snapshot { name: "4f0c21ab".into(), created_at_ms: 5000, ..Snapshot::default() }
    }

    #[test]
    fn the_id_of_one_volumes_backup_never_restores_the_whole_cluster() {
        let of_volume = BackupRow::of_volume("shop_db", None, &snapshot());
        let alone = Choice::by_id("shop_db", "4f0c21ab");
        assert_eq!(choice_for(Scope::Cluster, &of_volume), alone);

        let stack = Choice::by_time(Scope::Stack("shop".into()), 5000);
        assert_eq!(choice_for(stack.scope.clone(), &of_volume), stack);

        let all = Choice::by_time(Scope::Cluster, 5000);
        assert_eq!(choice_for(Scope::Cluster, &BackupRow::of_state(&snapshot())), all);
    }

    #[test]
    fn a_new_name_is_for_one_volume_and_differs_from_its_own() {
        let volume = Scope::Volume("db".into());
        assert_eq!(check_new_name(&volume, Some("old")).map_err(|error| error.kind), Ok(()));
        for scope in [volume, Scope::Stack("shop".into()), Scope::Cluster] {
            assert_eq!(check_new_name(&scope, Some("db")).map_err(|error| error.kind), Err(Kind::Usage));
        }
    }

    #[test]
    fn a_plan_for_a_new_volume_announces_no_replacement() {
        let plan = Plan {
            backups: vec![BackupRow::of_volume("db", None, &snapshot())],
            replaced: vec!["db".into()],
            ..Plan::default()
        };
        let scope = Scope::Volume("db".into());

        let in_place = describe(&scope, &plan, None);
        assert!(in_place.contains("db@4f0c21ab") && in_place.contains("data of db goes to the trash"));
        assert!(!describe(&scope, &plan, Some("old")).contains("trash"));
    }
}
