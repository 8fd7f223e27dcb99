//! `ctl node update`, `pause` and `activate`.

use std::process::ExitCode;

use proto::v1::{UpdateNodeRequest, node::Availability};

use super::data::{self, Leaving};
use super::role::{self, Role};
use crate::cmd::service::spec;
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// What a node may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum May {
    /// Accept new tasks
    Active,
    /// Keep existing tasks, but accept no new ones
    Pause,
    /// Move existing tasks to other nodes and accept no new ones
    Drain,
}

impl From<May> for Availability {
    fn from(may: May) -> Self {
        match may {
            May::Active => Self::Active,
            May::Pause => Self::Pause,
            May::Drain => Self::Drain,
        }
    }
}

/// Change the labels, availability or role of nodes
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Set whether tasks can be scheduled on the nodes
    #[arg(long, value_enum, value_name = "AVAILABILITY")]
    availability: Option<May>,
    /// With --availability drain: do not ask before leaving volumes behind
    #[arg(long, short = 'y')]
    yes: bool,
    /// Promote or demote the nodes
    #[arg(long, value_enum)]
    role: Option<Role>,
    /// Set a label: KEY=VALUE
    #[arg(long, value_name = "LABEL", value_parser = spec::label)]
    label_add: Vec<(String, String)>,
    /// Remove a label
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,
    /// Node names or IDs
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
}

/// Nodes.
#[derive(Debug, clap::Args)]
pub struct Names {
    /// Node names or IDs
    #[arg(required = true, value_name = "NODE")]
    pub(super) nodes: Vec<String>,
}

/// Changes them, one after the other.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    for node in args.nodes.iter().filter(|_| args.availability == Some(May::Drain)) {
        data::confirm(global, node, Leaving::Drain, args.yes).await?;
    }
    let change = UpdateNodeRequest {
        availability: args.availability.map(|may| Availability::from(may).into()),
        set_labels: args.label_add.into_iter().collect(),
        remove_labels: args.label_rm,
        ..UpdateNodeRequest::default()
    };
    each(global, args.nodes, change, args.role).await
}

/// Gives them no more tasks.
///
/// # Errors
/// As [`run`].
pub(super) async fn pause(global: &Global, names: Names) -> Result<ExitCode, CommandError> {
    each(global, names.nodes, make(Availability::Pause), None).await
}

/// Lets them have tasks again.
///
/// # Errors
/// As [`run`].
pub(super) async fn activate(global: &Global, names: Names) -> Result<ExitCode, CommandError> {
    each(global, names.nodes, make(Availability::Active), None).await
}

/// The change to another availability.
pub(super) fn make(availability: Availability) -> UpdateNodeRequest {
    UpdateNodeRequest { availability: Some(availability.into()), ..UpdateNodeRequest::default() }
}

async fn each(
    global: &Global,
    nodes: Vec<String>,
    change: UpdateNodeRequest,
    role: Option<Role>,
) -> Result<ExitCode, CommandError> {
    let mut steer = crate::cmd::steer(global).await?;
    for node in nodes {
        let request = UpdateNodeRequest { node, ..change.clone() };
        let node = steer.update_node(request).await?.into_inner().node.unwrap_or_default();
        if let Some(role) = role {
            role::set(global, &node.id, role).await?;
        }
        output::line(&node.name);
    }
    Ok(ExitCode::SUCCESS)
}
