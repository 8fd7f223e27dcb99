//! `ctl node`: the hosts of the cluster, and what they may do.

mod add;
mod data;
mod drain;
pub(crate) mod host;
mod inspect;
mod remove;
mod role;
mod uninstall;
mod update;

use std::process::ExitCode;

use proto::v1::{ListNodesRequest, ListTasksRequest, Node};

use self::role::Role;
use super::listing::Listing;
use super::service::ps;
use crate::error::CommandError;
use crate::global::Global;

/// Manage the nodes of the cluster
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Install the agent on a host over ssh and join it to the cluster
    Add(add::Args),
    /// List nodes
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Show details of nodes and their tasks as JSON
    Inspect(inspect::Args),
    /// Change the labels, availability or role of nodes
    Update(update::Args),
    /// Make nodes managers: each starts a controller, with a copy of the cluster's state and keys
    Promote(update::Names),
    /// Make managers workers: their controllers leave, and their tasks keep running
    ///
    /// A context that knows only a demoted manager no longer reaches the cluster. Go on with one for another manager:
    /// `ctl context create NAME ssh://HOST`.
    Demote(update::Names),
    /// Move all tasks off a node and wait until it is empty
    Drain(drain::Args),
    /// Stop scheduling new tasks on nodes; existing tasks keep running
    Pause(update::Names),
    /// Resume scheduling tasks on paused or drained nodes
    Activate(update::Names),
    /// List the tasks on one or more nodes
    Ps(PsArgs),
    /// Remove nodes that have permanently left the cluster
    #[command(visible_alias = "remove")]
    Rm(remove::Args),
}

/// List the tasks on one or more nodes
#[derive(Debug, clap::Args)]
pub struct PsArgs {
    /// Which of them.
    #[command(flatten)]
    which: ps::Which,
    /// Node names or IDs
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

/// Performs the command.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    match command {
        Command::Add(args) => Box::pin(add::run(global, args)).await,
        Command::Ls(listing) => list(global, &listing).await,
        Command::Inspect(args) => inspect::run(global, args).await,
        Command::Update(args) => update::run(global, args).await,
        Command::Promote(names) => role::run(global, &names.nodes, Role::Manager).await,
        Command::Demote(names) => role::run(global, &names.nodes, Role::Worker).await,
        Command::Drain(args) => drain::run(global, args).await,
        Command::Pause(names) => update::pause(global, names).await,
        Command::Activate(names) => update::activate(global, names).await,
        Command::Ps(args) => {
            let on = |node| ListTasksRequest { node, ..ListTasksRequest::default() };
            ps::list(global, &args.which, args.nodes.into_iter().map(on)).await
        }
        Command::Rm(args) => remove::run(global, args).await,
    }
}

/// The node with this name, else the only one whose ID begins with it.
fn find<'a>(nodes: &'a [Node], name: &str) -> Option<&'a Node> {
    let mut by_id = nodes.iter().filter(|node| node.id.starts_with(name));
    let only = || by_id.next().filter(|_| by_id.next().is_none());
    nodes.iter().find(|node| node.name == name).or_else(only)
}

async fn list(global: &Global, listing: &Listing) -> Result<ExitCode, CommandError> {
    let mut control = super::control(global).await?;
    listing.print(global, control.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes)
}
