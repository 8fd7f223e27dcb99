//! `ctl controller`: who the controllers are and who of them votes.

use std::process::ExitCode;

use proto::v1::{Controller, ListControllersRequest, RemoveControllerRequest, SetControllerStandingRequest};
use serde::Serialize;
use tokio::time::{Duration, Instant, sleep};

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Row, time};

const POLL: Duration = Duration::from_millis(500);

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
    /// Wait until the cluster has this many voters and all of them are reachable
    Wait {
        /// Number of voting controllers, including the leader
        #[arg(long, value_name = "COUNT")]
        voters: usize,
        /// Time to wait before failing
        #[arg(long, default_value = "1m", value_name = "DURATION")]
        #[arg(value_parser = container_spec::notation::seconds::<u32>)]
        timeout: u32,
    },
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
        Command::Wait { voters, timeout } => {
            let deadline = Instant::now() + Duration::from_secs(timeout.into());
            loop {
                let listed =
                    controllers.list_controllers(ListControllersRequest {}).await.map_err(CommandError::from);
                match listed.and_then(|listed| check_voters(&listed.get_ref().controllers, voters)) {
                    Err(error) if error.kind == Kind::Unavailable && Instant::now() < deadline => {
                        sleep(POLL).await;
                    }
                    outcome => break outcome?,
                }
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn check_voters(controllers: &[Controller], wanted: usize) -> Result<(), CommandError> {
    let voters: Vec<_> =
        controllers.iter().filter(|one| matches!(one.status.as_str(), "leader" | "voter")).collect();
    let reachable = voters.iter().filter(|one| one.status == "leader" || one.reachable == Some(true)).count();
    if voters.len() == wanted && reachable == wanted {
        return Ok(());
    }
    let text = format!(
        "expected {wanted} voting controllers, but the cluster has {}, of which {reachable} can be reached",
        voters.len()
    );
    Err(CommandError::new(Kind::Unavailable, text).hint("see them:  ctl controller ls"))
}
