//! `ctl volume rename`.

use std::process::ExitCode;

use container_spec::preview::{PREVIEW_LABEL, is_own_name};
use proto::v1::{RenameVolumeRequest, ReplaceVolumeRequest};

use super::cluster;
use super::undo::Undo;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Give a volume another name
#[derive(Debug, clap::Args)]
pub struct Args {
    /// A volume that no container or service uses
    volume: String,
    /// Its new name
    name: String,
    /// Move a volume that has that name to the trash; its services restart on the renamed one
    #[arg(long)]
    replace: bool,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let known = cluster::known_if_any(global).await?.unwrap_or_default();
    if args.volume == args.name && known.iter().any(|volume| volume.name == args.name) {
        return Err(super::usage(format!("volume {} has that name already", args.name)));
    }

    let [source, target] =
        [&args.volume, &args.name].map(|name| known.iter().find(|volume| volume.name == *name));
    // Another node may have its own of that name.
    let source = source.filter(|source| global.node.as_ref().is_none_or(|node| *node == source.node));
    let there = match source.or(target).filter(|_| global.node.is_none()) {
        Some(volume) => global.on_node(&volume.node),
        None if super::means_cluster(global)? => return Err(unknown(&args.volume)),
        None => global.clone(),
    };

    let is_of_cluster = source.or(target).is_some();
    match give_name_with_undo(&there, &args.volume, &args.name, args.replace, is_of_cluster).await {
        // Only the node of the volume that is to be replaced was asked.
        Err(error) if error.kind == Kind::NotFound && is_of_cluster && global.node.is_none() => {
            return Err(
                error.hint("if `ctl volume ls --cluster` shows it on another node, name that with --node")
            );
        }
        outcome => outcome?,
    }

    if let Some(source) = source
        && source.labels.contains_key(PREVIEW_LABEL)
        && is_own_name(&source.owner, &args.name)
    {
        output::warnings(&[format!(
            "it is still deleted with its preview; to keep it, choose a name that does not begin with {}_",
            source.owner
        )]);
    }
    if let Some(source) = source.filter(|source| source.backup_at_ms != 0) {
        output::note(&format!("it keeps its backups; those so far are in {}", source.repository));
    }
    Ok(ExitCode::SUCCESS)
}

pub(super) fn unknown(name: &str) -> CommandError {
    CommandError::new(Kind::NotFound, format!("the cluster does not know a volume {name}"))
        .hint("for a node's own volume, name that node with --node")
}

/// As [`give_name`], and prints how to get back what it replaces, even if a service then fails to start.
pub(super) async fn give_name_with_undo(
    there: &Global,
    from: &str,
    name: &str,
    replace: bool,
    is_of_cluster: bool,
) -> Result<(), CommandError> {
    if !replace {
        return give_name(there, from, name, replace, is_of_cluster).await;
    }

    let undo = Undo::prepare(there, is_of_cluster && there.node.is_some()).await;
    let outcome = give_name(there, from, name, replace, is_of_cluster).await;
    undo.print(there, &[name.to_owned()]).await;
    outcome
}

/// Names a volume or an entry of the trash on the node that `there` leads to, and prints the name.
pub(super) async fn give_name(
    there: &Global,
    from: &str,
    name: &str,
    replace: bool,
    is_of_cluster: bool,
) -> Result<(), CommandError> {
    let from = from.to_owned();
    if let Some(node) = there.node.clone().filter(|_| is_of_cluster) {
        cluster::replace(there, ReplaceVolumeRequest { name: name.to_owned(), node, from, replace }).await?;
    } else {
        let request = RenameVolumeRequest { from, name: name.to_owned(), replace };
        super::volumes(there).await?.rename_volume(request).await.map_err(cluster::with_replace_hint)?;
    }
    output::line(name);
    Ok(())
}
