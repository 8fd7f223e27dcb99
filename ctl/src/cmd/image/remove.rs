//! `ctl image rm` and `ctl rmi`.

use std::process::ExitCode;
use std::time::Duration;

use proto::v1::RemoveImageRequest;
use tonic::Code;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format};

/// Remove or untag images; an image is removed along with its last tag
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Remove images that have several tags, untag images that containers use, and ignore missing images
    #[arg(long, short = 'f')]
    force: bool,
    /// Remove distributed images from all nodes: one version by its reference, or all versions by name
    #[arg(long)]
    cluster: bool,
    /// Image names or IDs
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

/// Removes each; what fails is told, and the others are removed all the same.
///
/// # Errors
/// When the agent can't be asked.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if args.cluster {
        return from_cluster(global, args).await;
    }
    let mut client = super::images(global).await?;
    let mut untagged = Vec::new();
    let mut deleted = Vec::new();
    let mut failure = None;
    for image in args.images {
        match client.remove_image(RemoveImageRequest { image, force: args.force }).await {
            Ok(done) => {
                let done = done.into_inner();
                if global.output == Format::Table {
                    show(&done.untagged, &done.deleted);
                }
                untagged.extend(done.untagged);
                deleted.extend(done.deleted);
            }
            Err(status) if args.force && status.code() == Code::NotFound => {}
            Err(status) => {
                let error = CommandError::from(status);
                output::fail(&error);
                failure.get_or_insert(error.kind);
            }
        }
    }
    if global.output == Format::Json {
        output::json(&serde_json::json!({"untagged": untagged, "deleted": deleted}));
    }
    Ok(failure.map_or(ExitCode::SUCCESS, |kind| ExitCode::from(kind.exit_code())))
}

async fn from_cluster(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if global.node.is_some() {
        return Err(CommandError::new(Kind::Usage, "--cluster cannot be combined with --node"));
    }
    let mut removed = Vec::new();
    let mut failures = Vec::new();
    for image in &args.images {
        let done = super::ship::withdraw(global, image, args.force, Duration::ZERO).await?;
        if done.removed.is_empty() && done.failures.is_empty() && !args.force {
            failures.push(CommandError::new(
                Kind::NotFound,
                format!("no ready node has a distributed image {image}"),
            ));
        }
        removed.extend(done.removed);
        failures.extend(done.failures);
    }
    match global.output {
        Format::Table => {
            removed.iter().for_each(|(name, node)| output::line(&format!("Removed from {node}: {name}")));
        }
        Format::Json => {
            let all = removed.iter().map(|(name, node)| serde_json::json!({"reference": name, "node": node}));
            output::json(&all.collect::<Vec<_>>());
        }
    }
    failures.iter().for_each(output::fail);
    Ok(failures.first().map_or(ExitCode::SUCCESS, |failure| ExitCode::from(failure.kind.exit_code())))
}

/// As Docker says it.
pub(super) fn show(untagged: &[String], deleted: &[String]) {
    untagged.iter().for_each(|name| output::line(&format!("Untagged: {name}")));
    deleted.iter().for_each(|id| output::line(&format!("Deleted: {id}")));
}
