//! `ctl container move`.

use std::process::ExitCode;

use proto::v1::{GetNodeRequest, ListNodesRequest, OfferContainerRequest, TakeContainerRequest};

use crate::cmd::volume::cluster;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, progress::Progress};

/// Move a standalone container to another node, with its image, writable layer, volumes and logs
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Container name or ID
    container: String,
    /// Node to move it to
    #[arg(long, value_name = "NODE")]
    to: String,
    /// Limit the copy to so many bytes per second while the container runs, such as 50m
    #[arg(long, value_name = "BYTES", value_parser = container_spec::notation::size)]
    rate: Option<u64>,
}

/// Moves it, and prints its ID on the other node.
///
/// # Errors
/// When it cannot move; it stays where it was then.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let here = crate::cmd::agent(global).await?.get_node(GetNodeRequest {}).await?.into_inner().node_id;
    let nodes =
        crate::cmd::control(global).await?.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    let missing = |name: &str| {
        CommandError::new(Kind::NotFound, format!("no node {name} in the cluster")).hint("see  ctl node ls")
    };
    let to = nodes
        .iter()
        .find(|node| node.name == args.to || node.id == args.to)
        .ok_or_else(|| missing(&args.to))?;
    let from = nodes.iter().find(|node| node.id == here).ok_or_else(|| missing("of this host"))?;
    let offer = OfferContainerRequest {
        container: args.container.clone(),
        to_id: to.id.clone(),
        to_address: to.address.clone(),
    };
    let ticket = cluster::data(global, &from.id).await?.offer_container(offer).await?.into_inner().ticket;
    let take = TakeContainerRequest {
        ticket,
        from_id: from.id.clone(),
        from_address: from.address.clone(),
        rate: args.rate.unwrap_or_default(),
    };
    let mut steps = cluster::data(global, &to.id).await?.take_container(take).await?.into_inner();
    let mut progress = Progress::start(&args.container);
    loop {
        match steps.message().await {
            Ok(Some(step)) if !step.container_id.is_empty() => {
                progress.finish();
                output::line(&step.container_id);
                return Ok(ExitCode::SUCCESS);
            }
            Ok(Some(step)) => {
                progress.set(
                    step.received_bytes >> 20,
                    step.expected_bytes.max(step.received_bytes) >> 20,
                    &format!("MiB, {}", step.step),
                );
            }
            Err(status) if status.code() == tonic::Code::FailedPrecondition => {
                let why =
                    format!("container {} stays on node {}: {}", args.container, from.name, status.message());
                return Err(CommandError::new(Kind::NotConverged, why));
            }
            _ => {
                let error = CommandError::new(
                    Kind::Unavailable,
                    format!("node {} stopped answering during the move", to.name),
                );
                return Err(error.hint(
                    "the two nodes finish or undo it when they can reach each other; see `ctl ps -a` on each",
                ));
            }
        }
    }
}
