//! `ctl volume trash`, `undelete` and `purge`.

use std::collections::BTreeSet;
use std::process::ExitCode;

use compose::STACK_LABEL;
use proto::v1::{DiskVolume, EmptyTrashRequest, ListNodesRequest, ListTrashRequest, TrashEntry};

use super::{cluster, rename};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, rows::volume::TrashRow, time};

/// Bring volumes back from the trash
#[derive(Debug, clap::Args)]
pub struct UndeleteArgs {
    /// Volume names, or keys from `ctl volume trash`; a volume that has the name now goes to the trash in turn
    #[arg(required_unless_present = "stack")]
    volumes: Vec<String>,
    /// Bring back all volumes of this stack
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
    let all = search(global).await?;
    let of_stack = all
        .iter()
        .filter(|found| args.stack.is_some() && found.volume.labels.get(STACK_LABEL) == args.stack.as_ref());
    let names: BTreeSet<&String> = of_stack.map(|found| &found.volume.name).chain(&args.volumes).collect();
    if names.is_empty() {
        return Err(missing(&format!("of stack {}", args.stack.unwrap_or_default())));
    }
    let newest = |name: &String| {
        let rank = |found: &&Found| {
            (found.volume.id, found.volume.epoch, found.volume.is_live, found.entry.removed_at_ms)
        };
        all.iter().filter(|found| found.is(name)).max_by_key(rank).ok_or_else(|| missing(name))
    };
    let known = cluster::known_if_any(global).await?;
    let mut renamings = Vec::new();
    for Found { there, entry, volume } in names.into_iter().map(newest).collect::<Result<Vec<_>, _>>()? {
        let is_of_cluster = known
            .as_ref()
            .is_some_and(|known| volume.id != 0 || known.iter().any(|it| it.name == volume.name));
        let what = if volume.is_live { "" } else { "a copy, which may lack the last writes, " };
        output::note(&format!("{}: {what}removed at {}", volume.name, time::rfc3339(entry.removed_at_ms)));
        renamings.push(rename::give_name(there, &entry.key, &volume.name, true, is_of_cluster));
    }
    // Together, so that no service runs for long on some old and some new data.
    futures::future::join_all(renamings).await.into_iter().collect::<Result<(), _>>()?;
    Ok(ExitCode::SUCCESS)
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
