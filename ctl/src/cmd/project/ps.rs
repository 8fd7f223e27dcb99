//! `ctl compose ps`: what the project's services run now.

use std::collections::BTreeMap;
use std::process::ExitCode;

use ctl_client::view::stack::local_name;
use proto::v1::{ListTasksRequest, Task, TaskState};

use crate::cmd::folder;
use crate::cmd::service::ps::{self, Which};
use crate::cmd::stack::show;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Format};

/// List the tasks of the project here
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Include tasks that were replaced
    #[arg(long, short = 'a')]
    all: bool,
    /// Print only the names of the services
    #[arg(long = "services")]
    only_services: bool,
    /// Which of them, and how.
    #[command(flatten)]
    which: Which,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let stack = folder::stack(global).await?;
    let mut services = Vec::from_iter(&stack.services);
    if !args.services.is_empty() {
        services =
            args.services.iter().map(|name| folder::service_in(&stack, name)).collect::<Result<_, _>>()?;
    }

    if args.only_services {
        services.iter().for_each(|service| output::line(local_name(&stack.name, folder::name_of(service))));
        return Ok(ExitCode::SUCCESS);
    }

    let requests = services
        .iter()
        .map(|service| ListTasksRequest { service: service.id.clone(), ..ListTasksRequest::default() });
    let (mut tasks, now_ms) = ps::find(global, requests).await?;
    if !args.all {
        tasks = current(tasks);
    }
    ps::print(global, &args.which, tasks, now_ms)?;

    if args.which.is_for_people() && global.output == Format::Table {
        output::note(&format!("\n{}", show::stack(&stack)));
    }
    Ok(ExitCode::SUCCESS)
}

/// The tasks that have not ended, and the newest of each slot: it says why a service is down. The tasks come newest first.
fn current(mut tasks: Vec<Task>) -> Vec<Task> {
    let mut newest = BTreeMap::new();

    tasks.retain(|task| {
        let newest = newest.entry((task.service_id.clone(), task.slot)).or_insert_with(|| task.id.clone());
        task.state() <= TaskState::Running || *newest == task.id && task.state() != TaskState::Shutdown
    });
    tasks
}
