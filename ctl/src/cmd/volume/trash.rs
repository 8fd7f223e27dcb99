//! `ctl volume trash`, `undelete` and `purge`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use compose::STACK_LABEL;
use proto::v1::trash_entry::Origin;
use proto::v1::{
    ClusterVolume, DiskVolume, EmptyTrashRequest, ListNodesRequest, ListTrashRequest, TrashEntry,
};

use super::undo::Undo;
use super::{cluster, rename};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, rows::volume::TrashRow, rows::volume::trash_cause, time};

/// The volumes that one command removes or replaces reach the trash within this time, by the clocks of their nodes.
const ONE_COMMAND_MS: u64 = 5 * 60_000;

/// Bring volumes back from the trash
#[derive(Debug, clap::Args)]
pub struct UndeleteArgs {
    /// Volume names, or keys from `ctl volume trash`; what has the name now goes to the trash, and repeating a name goes further back
    #[arg(required_unless_present = "stack")]
    volumes: Vec<String>,
    /// Bring back the volumes of this stack that are missing, and those that were replaced last
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
}

/// Delete volumes of the trash for good
#[derive(Debug, clap::Args)]
pub struct PurgeArgs {
    /// Volume names, or keys from `ctl volume trash`
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    volumes: Vec<String>,
    /// Empty the whole trash
    #[arg(long, short = 'a')]
    all: bool,
}

struct Found {
    /// Leads to its node.
    there: Global,
    entry: TrashEntry,
    volume: DiskVolume,
}

impl Found {
    fn is(&self, name: &str) -> bool {
        self.volume.name == name || self.entry.key == name
    }
}

/// The trash of all nodes, of the one that is named, or of this host if there is no cluster.
async fn search(global: &Global) -> Result<Vec<Found>, CommandError> {
    let is_of_one_host = global.node.is_some() || cluster::known_if_any(global).await?.is_none();
    if is_of_one_host { of_host(global.clone()).await } else { of_cluster(global).await }
}

async fn of_cluster(global: &Global) -> Result<Vec<Found>, CommandError> {
    let nodes =
        crate::cmd::control(global).await?.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    let answers =
        futures::future::join_all(nodes.iter().map(|node| of_host(global.on_node(&node.name)))).await;
    let mut all = Vec::new();
    for (node, answer) in nodes.iter().zip(answers) {
        match answer {
            Ok(found) => all.extend(found),
            Err(error) => {
                output::warnings(&[format!(
                    "the trash of node {} is left out: {}",
                    node.name, error.message
                )]);
            }
        }
    }
    all.sort_by_cached_key(|found| (found.volume.name.clone(), found.entry.removed_at_ms));
    Ok(all)
}

async fn of_host(there: Global) -> Result<Vec<Found>, CommandError> {
    let entries = super::volumes(&there).await?.list_trash(ListTrashRequest {}).await?.into_inner().entries;
    Ok(entries
        .into_iter()
        .map(|entry| Found { there: there.clone(), volume: entry.volume.clone().unwrap_or_default(), entry })
        .collect())
}

fn missing(what: &str) -> CommandError {
    CommandError::new(Kind::NotFound, format!("the trash has no volume {what}"))
        .hint("see what it has:  ctl volume trash")
}

pub(super) async fn list(global: &Global, scope: super::Scope) -> Result<ExitCode, CommandError> {
    let found = if scope.is_cluster(global)? { of_cluster(global).await? } else { search(global).await? };
    let row = |found: &Found| TrashRow::new(found.there.node.as_deref().unwrap_or_default(), &found.entry);
    output::list(global.output, &found.iter().map(row).collect::<Vec<_>>());
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn undelete(global: &Global, args: UndeleteArgs) -> Result<ExitCode, CommandError> {
    let known = cluster::known_if_any(global).await?;
    let existing = known.as_deref().unwrap_or_default();
    let mut all = search(global).await?;
    all.retain(|found| args.volumes.contains(&found.entry.key) || !is_leftover_copy(&found.entry, existing));

    let of_stack = all
        .iter()
        .filter(|found| args.stack.as_ref().is_some_and(|stack| is_of_stack(&found.volume, stack, existing)));
    let names: BTreeSet<&String> = of_stack.map(|found| &found.volume.name).chain(&args.volumes).collect();
    if names.is_empty() {
        let stack = args.stack.unwrap_or_default();
        check_none_is_left(global, &stack).await?;
        return Err(missing(&format!("of stack {stack}")));
    }

    let entries: Vec<&TrashEntry> = all.iter().map(|found| &found.entry).collect();
    let mut chosen: Vec<&Found> = Vec::new();
    for name in names {
        let found = &all[choose(&entries, name).ok_or_else(|| missing(name))?];
        if let Some(other) = chosen.iter().find(|other| other.volume.name == found.volume.name) {
            if other.entry.key == found.entry.key {
                continue;
            }
            return Err(super::usage(format!(
                "two of these entries are of volume {}; name only one",
                found.volume.name
            )));
        }
        chosen.push(found);
    }

    if args.stack.is_some() {
        leave_out_earlier_entries(&mut chosen, &args.volumes, existing);
    }

    let undo = Undo::prepare(global, known.is_some()).await;
    let mut renamings = Vec::new();
    for Found { there, entry, volume } in &chosen {
        let is_of_cluster = known
            .as_ref()
            .is_some_and(|known| volume.id != 0 || known.iter().any(|it| it.name == volume.name));
        let what = if volume.is_live { "" } else { "a copy, which may lack the last writes, " };
        let at = time::rfc3339(entry.removed_at_ms);
        output::note(&format!("{}: {what}{} at {at}", volume.name, trash_cause(entry)));
        renamings.push(rename::give_name(there, &entry.key, &volume.name, true, is_of_cluster));
    }

    // Together, so that no service runs for long on some old and some new data.
    let outcomes = futures::future::join_all(renamings).await;
    let names: Vec<String> = chosen.iter().map(|found| found.volume.name.clone()).collect();
    undo.print(global, &names).await;

    outcomes.into_iter().collect::<Result<(), _>>()?;
    if let Some(stack) = &args.stack {
        check_none_is_left(global, stack).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Whether an entry is only the copy of a volume that has since come back from the trash, or has another name. It lacks
/// that volume's last writes, so only its key brings it back.
fn is_leftover_copy(entry: &TrashEntry, known: &[ClusterVolume]) -> bool {
    let Some(copy) = entry.volume.as_ref().filter(|volume| !volume.is_live) else { return false };

    // A volume's ID is the time of its creation.
    entry.origin() == Origin::Removed
        && known.iter().any(|volume| volume.created_at_ms == copy.id && !volume.is_lost)
}

/// `--stack` undoes one command. The trash may also have what an earlier one replaced, of a volume that has been in use since.
fn leave_out_earlier_entries(chosen: &mut Vec<&Found>, named: &[String], known: &[ClusterVolume]) {
    let Some(last) = chosen.iter().copied().max_by_key(|found| found.entry.removed_at_ms) else { return };

    chosen.retain(|found| {
        let name = &found.volume.name;
        let exists = known.iter().any(|volume| volume.name == *name && !volume.is_lost);
        if !exists || named.iter().any(|named| found.is(named)) || is_of_one_command(&found.entry, &last.entry) {
            return true;
        }

        output::warnings(&[format!(
            "volume {name} stays as it is, because its entry is from an earlier command; to replace it too: ctl volume undelete {}",
            found.entry.key
        )]);
        false
    });
}

/// Whether two entries seem to have been removed or replaced together.
fn is_of_one_command(one: &TrashEntry, other: &TrashEntry) -> bool {
    let is_close = one.removed_at_ms.abs_diff(other.removed_at_ms) <= ONE_COMMAND_MS;
    let origins = [one.origin(), other.origin()];

    // Older agents record no origin.
    let is_alike = origins.contains(&Origin::Unspecified)
        || (origins[0] == Origin::Removed) == (origins[1] == Origin::Removed);
    is_close && is_alike
}

/// Fails if a removed volume of the stack has not reached the trash yet, because its node is down.
async fn check_none_is_left(global: &Global, stack: &str) -> Result<(), CommandError> {
    if cluster::known_if_any(global).await?.is_none() {
        return Ok(());
    }

    let prefix = format!("{stack}_");
    let all = cluster::all(&mut cluster::client(global).await?).await?;
    let left = all.iter().filter(|volume| volume.is_removed && volume.name.starts_with(&prefix));
    let names = Vec::from_iter(left.map(|volume| volume.name.as_str()));
    if names.is_empty() {
        return Ok(());
    }

    let message = format!("a node that is down has the data of {}, which is not back yet", names.join(", "));
    Err(CommandError::new(Kind::Unavailable, message).hint(format!(
        "once the node is back, and before you deploy:  ctl volume undelete {}",
        names.join(" ")
    )))
}

/// Whether an entry is of a stack's volume. While a volume has its name, the owner of that decides.
///
/// Otherwise its name counts besides its label: an imported volume has no label, and a renamed one that of its first stack.
fn is_of_stack(volume: &DiskVolume, stack: &str, known: &[ClusterVolume]) -> bool {
    let current = known.iter().find(|current| current.name == volume.name);
    if let Some(current) = current.filter(|current| !current.owner.is_empty()) {
        return current.owner == stack && current.renamed_from.is_empty();
    }

    // What a node had set aside only begins with the name of a stack's volume.
    if volume.name.contains(".kept-") {
        return false;
    }

    let has_prefix = |stack: &str| volume.name.starts_with(&format!("{stack}_"));
    match volume.labels.get(STACK_LABEL) {
        Some(label) => label == stack || (has_prefix(stack) && !has_prefix(label)),
        None => current.is_none() && has_prefix(stack),
    }
}

/// The index of the entry that `wanted` means: the one with that key, or the newest of the volume with that name.
///
/// What an earlier undelete has replaced is passed over while there is anything else. So each undelete goes one step
/// further back, and does not swap the same two states for ever.
fn choose(entries: &[&TrashEntry], wanted: &str) -> Option<usize> {
    if let Some(index) = entries.iter().position(|entry| entry.key == wanted) {
        return Some(index);
    }

    let mut candidates = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        if let Some(volume) = entry.volume.as_ref().filter(|volume| volume.name == wanted) {
            candidates.push((index, *entry, volume));
        }
    }
    let live = candidates.iter().filter(|(.., volume)| volume.is_live);
    let newest_live = live.map(|(.., volume)| (volume.id, volume.epoch)).max();

    let best = candidates.iter().max_by_key(|(_, entry, volume)| {
        let state = (volume.id, volume.epoch);
        let was_used = entry.origin() != Origin::Unused;
        let is_superseded_copy = !volume.is_live && newest_live >= Some(state);
        let is_step_back = entry.origin() != Origin::ReplacedByUndelete && !is_superseded_copy;
        // The expiry orders entries even if the node's clock was set between them.
        (was_used, is_step_back, state, volume.is_live, entry.expires_at_ms, entry.removed_at_ms)
    });
    best.map(|(index, ..)| *index)
}

pub(super) async fn purge(global: &Global, args: PurgeArgs) -> Result<ExitCode, CommandError> {
    let all = search(global).await?;
    if let Some(name) = args.volumes.iter().find(|name| !all.iter().any(|found| found.is(name))) {
        return Err(missing(name));
    }
    for found in all.iter().filter(|found| args.all || args.volumes.iter().any(|name| found.is(name))) {
        super::volumes(&found.there)
            .await?
            .empty_trash(EmptyTrashRequest { keys: vec![found.entry.key.clone()] })
            .await?;
        output::line(&found.entry.key);
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_that_was_renamed_with_its_stack_is_found_under_the_new_name() {
        let volume = |name: &str, label: &str| DiskVolume {
            name: name.to_owned(),
            labels: [(STACK_LABEL.to_owned(), label.to_owned())].into(),
            ..DiskVolume::default()
        };

        assert!(is_of_stack(&volume("store_data", "shop"), "store", &[]));
        assert!(is_of_stack(&volume("postgres", "shop"), "shop", &[]));
        assert!(!is_of_stack(&volume("shop_eu_data", "shop_eu"), "shop", &[]));
    }

    #[test]
    fn an_imported_volume_is_its_stacks_without_a_label() {
        let imported = DiskVolume { name: "shop_db".to_owned(), ..DiskVolume::default() };
        let owned_by = |owner: &str| {
            [ClusterVolume {
                name: "shop_db".to_owned(),
                owner: owner.to_owned(),
                ..ClusterVolume::default()
            }]
        };

        assert!(is_of_stack(&imported, "shop", &[]));
        assert!(!is_of_stack(
            &DiskVolume { name: "shop_data.kept-5-1".into(), ..imported.clone() },
            "shop",
            &[]
        ));
        assert!(is_of_stack(&imported, "blog", &owned_by("blog")));
        assert!(!is_of_stack(&imported, "shop", &owned_by("blog")));
        assert!(!is_of_stack(&imported, "shop", &owned_by("")));
    }

    fn entry(key: &str, epoch: u64, origin: Origin) -> TrashEntry {
        let is_live = !key.starts_with("copy");
        let volume = DiskVolume { name: "db".to_owned(), id: 1, epoch, is_live, ..DiskVolume::default() };
        TrashEntry {
            key: key.to_owned(),
            volume: Some(volume),
            origin: origin.into(),
            ..TrashEntry::default()
        }
    }

    fn chosen<'a>(entries: &'a [TrashEntry], wanted: &str) -> Option<&'a str> {
        let index = choose(&entries.iter().collect::<Vec<_>>(), wanted)?;
        Some(&entries[index].key)
    }

    #[test]
    fn repeated_undeletes_lead_back_past_two_restores() {
        let today = entry("today", 1, Origin::ReplacedByRestore);
        let after_two_restores = [today.clone(), entry("monday", 2, Origin::ReplacedByRestore)];
        assert_eq!(chosen(&after_two_restores, "db"), Some("monday"));

        let after_one_undo = [
            today,
            entry("tuesday", 3, Origin::ReplacedByUndelete),
            entry("copy-of-monday", 2, Origin::Replaced),
            entry("copy-of-tuesday", 3, Origin::Replaced),
        ];
        assert_eq!(chosen(&after_one_undo, "db"), Some("today"));
        assert_eq!(chosen(&after_one_undo, "tuesday"), Some("tuesday"), "a key means its entry");
        assert_eq!(chosen(&after_one_undo[1..], "db"), Some("tuesday"), "at last an undelete is undone");
    }

    #[test]
    fn a_removal_is_not_undone_together_with_an_earlier_restore_or_removal() {
        let at =
            |minute: u64, origin| TrashEntry { removed_at_ms: minute * 60_000, ..entry("key", 1, origin) };
        let removal = at(20, Origin::Removed);

        assert!(is_of_one_command(&at(19, Origin::Removed), &removal));
        assert!(is_of_one_command(&at(19, Origin::Unspecified), &removal));
        assert!(is_of_one_command(&at(3, Origin::Replaced), &at(3, Origin::ReplacedByRestore)));
        assert!(!is_of_one_command(&at(19, Origin::ReplacedByRestore), &removal));
        assert!(!is_of_one_command(&at(3, Origin::Removed), &removal));
    }

    #[test]
    fn a_copy_is_taken_if_it_is_the_newest_state() {
        let entries = [entry("old", 1, Origin::ReplacedByRestore), entry("copy", 2, Origin::Removed)];
        assert_eq!(chosen(&entries, "db"), Some("copy"));
    }

    #[test]
    fn the_copy_of_a_volume_that_is_back_does_not_replace_it() {
        let back = ClusterVolume { created_at_ms: 1, ..ClusterVolume::default() };
        let successor = ClusterVolume { created_at_ms: 2, ..ClusterVolume::default() };
        let lost = ClusterVolume { is_lost: true, ..back.clone() };
        let copy = entry("copy", 1, Origin::Removed);

        assert!(!is_leftover_copy(&entry("live", 1, Origin::Removed), std::slice::from_ref(&back)));
        assert!(is_leftover_copy(&copy, &[back]));
        assert!(!is_leftover_copy(&copy, &[successor, lost]));
    }

    #[test]
    fn data_that_was_never_used_comes_last() {
        let entries = [entry("fetched", 9, Origin::Unused), entry("real", 1, Origin::ReplacedByUndelete)];
        assert_eq!(chosen(&entries, "db"), Some("real"));
        assert_eq!(chosen(&entries, "other"), None);
    }
}
