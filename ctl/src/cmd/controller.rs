//! `ctl controller`: who the controllers are and who of them votes.

use std::process::ExitCode;

use proto::v1::{Controller, ListControllersRequest, RemoveControllerRequest, SetControllerStandingRequest};
use serde::Serialize;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Row, time};

/// Manage controllers, which store the cluster state (like Swarm managers)
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// List controllers
    #[command(visible_alias = "list")]
    Ls,
    /// Make a controller a voting member once it has caught up
    Promote(Which),
    /// Make a controller a non-voting member; it still keeps a copy of the cluster state
    Demote(Which),
    /// Permanently remove a controller from the cluster
    #[command(visible_alias = "remove")]
    Rm(Which),
}

/// One controller.
#[derive(Debug, clap::Args)]
pub struct Which {
    /// Controller number, or its name if that is unique
    controller: String,
}

#[derive(Debug, Serialize)]
struct ControllerRow {
    number: u64,
    name: String,
    address: String,
    status: String,
    wanted: String,
    /// Both are known to the leader.
    reachable: Option<bool>,
    behind: Option<u64>,
    joined_at: String,
    version: String,
}

impl From<Controller> for ControllerRow {
    fn from(controller: Controller) -> Self {
        Self {
            number: controller.number,
            name: controller.name,
            address: controller.address,
            status: controller.status,
            wanted: controller.standing,
            reachable: controller.reachable,
            behind: controller.behind,
            joined_at: time::rfc3339(controller.joined_at_ms),
            version: controller.version,
        }
    }
}

impl Row for ControllerRow {
    fn headings() -> Vec<&'static str> {
        vec!["NUMBER", "NAME", "ADDRESS", "STATUS", "REACHABLE", "BEHIND", "VERSION"]
    }
    fn cells(&self) -> Vec<String> {
        vec![
            self.number.to_string(),
            self.name.clone(),
            self.address.clone(),
            self.status.clone(),
            self.reachable.map_or("?", |reachable| if reachable { "yes" } else { "no" }).to_owned(),
            self.behind.map_or("?".to_owned(), |entries| entries.to_string()),
            self.version.clone(),
        ]
    }
}

/// Performs the command.
///
/// # Errors
/// When the controller can't be asked, or refuses.
pub async fn run(global: &Global, command: Command) -> Result<ExitCode, CommandError> {
    let mut controllers = super::controllers(global).await?;
    let standing = |which: Which, standing: &str| SetControllerStandingRequest {
        controller: which.controller,
        standing: standing.to_owned(),
    };
    match command {
        Command::Ls => {
            let list = controllers.list_controllers(ListControllersRequest {}).await?.into_inner();
            let rows: Vec<_> = list.controllers.into_iter().map(ControllerRow::from).collect();
            output::list(global.output, &rows);
        }
        Command::Promote(which) => {
            controllers.set_controller_standing(standing(which, "voter")).await?;
        }
        Command::Demote(which) => {
            controllers.set_controller_standing(standing(which, "learner")).await?;
        }
        Command::Rm(Which { controller }) => {
            controllers.remove_controller(RemoveControllerRequest { controller }).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
