//! `ctl system prune`: removes stopped containers, then unused networks, volumes (with `--volumes`) and images.

use std::process::ExitCode;

use proto::v1::images_client::ImagesClient;
use proto::v1::networks_client::NetworksClient;
use proto::v1::volumes_client::VolumesClient;
use proto::v1::{PruneImagesRequest, PruneNetworksRequest};

use crate::client::Node;
use crate::cmd::container::filter::{self, Filter};
use crate::cmd::image::prune::as_json;
use crate::cmd::volume::prune::Selection;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Format, rows};
use crate::terminal;

/// Remove stopped containers, unused networks and dangling images
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Remove all unused images, including tagged ones
    #[arg(long, short = 'a')]
    all: bool,
    /// Also remove unused anonymous volumes
    #[arg(long)]
    volumes: bool,
    /// Do not prompt for confirmation
    #[arg(long, short = 'f')]
    force: bool,
    /// Filter by minimum age (until=24h), by label (label=KEY[=VALUE]) or by missing label (label!=...)
    #[arg(long, value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
}

/// Removes it and says what that freed.
///
/// # Errors
/// When nobody can be asked and `--force` is not given, or the agent refuses; what was removed before is gone.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let containers = filter::prune_containers(&args.filter)?;
    let unused_volumes = args.volumes.then(|| Selection::new(false, &args.filter)).transpose()?;
    let filters = filter::for_agent(args.filter)?;
    let images = if args.all { "all images that no container uses" } else { "dangling images" };
    let volumes = if args.volumes { ", unused anonymous volumes" } else { "" };
    let networks = "unused networks";
    let question = format!("Remove all stopped containers, {networks}, {images}{volumes}?");
    if !args.force && !terminal::confirm(&question)? {
        output::note("nothing was removed");
        return Ok(ExitCode::from(Kind::Internal.exit_code()));
    }
    let host = crate::cmd::host(global).await?;
    let stopped = Node::new(host.clone()).prune_containers(containers).await?.into_inner();
    let request = PruneNetworksRequest { filters: filters.clone() };
    let networks = NetworksClient::new(host.clone()).prune_networks(request).await?.into_inner().names;
    let mut names = Vec::new();
    if let Some(selection) = unused_volumes {
        selection.remove(VolumesClient::new(host.clone()), |name| names.push(name)).await?;
    }
    let request = PruneImagesRequest { all: args.all, filters };
    let pruned = ImagesClient::new(host).prune_images(request).await?.into_inner();
    let bytes = stopped.bytes.saturating_add(pruned.bytes);
    match global.output {
        Format::Json => output::json(&serde_json::json!({
            "containers": stopped.containers, "networks": networks, "volumes": names, "images": as_json(&pruned), "bytes": bytes,
        })),
        Format::Table => {
            stopped.containers.iter().for_each(|id| output::line(&format!("Deleted container: {id}")));
            networks.iter().for_each(|name| output::line(&format!("Deleted network: {name}")));
            names.iter().for_each(|name| output::line(&format!("Deleted volume: {name}")));
            pruned.untagged.iter().for_each(|name| output::line(&format!("Untagged: {name}")));
            pruned.deleted.iter().for_each(|id| output::line(&format!("Deleted: {id}")));
            output::note(&format!("{} freed", rows::bytes(bytes)));
        }
    }
    for failure in &stopped.failures {
        output::fail(&CommandError::internal(failure.clone()));
    }
    let is_done = stopped.failures.is_empty();
    Ok(if is_done { ExitCode::SUCCESS } else { ExitCode::from(Kind::Internal.exit_code()) })
}
