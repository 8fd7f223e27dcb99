//! `ctl service ps` and `ctl node ps`: tasks, of services or of nodes.

use std::process::ExitCode;

use proto::v1::{ListTasksRequest, Task, TaskState};

use crate::cmd::container::filter::{self, Filter};
use crate::cmd::listing;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::shape::{self, Shape};
use crate::output::{self, rows::TaskRow, rows::state_name, time};

/// Which tasks of them are shown, and how.
#[derive(Debug, Clone, Default, clap::Args)]
pub(in crate::cmd) struct Which {
    /// Filter by state=STATE, desired-state=STATE, node=NAME, id=PREFIX or name=SERVICE.SLOT
    #[arg(long, short = 'f', value_name = "KEY=VALUE", value_parser = filter::parse)]
    filter: Vec<Filter>,
    /// Print only IDs, untruncated
    #[arg(long, short = 'q')]
    quiet: bool,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
    /// Show service and node IDs instead of names
    #[arg(long)]
    no_resolve: bool,
    /// Output format: table, json, a Go template with Docker's field names such as '{{.CurrentState}}', or
    /// table TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
}

impl Which {
    /// Whether it prints the usual table, and not something that a script has asked for.
    pub(in crate::cmd) fn is_for_people(&self) -> bool {
        !self.quiet && self.format.is_none()
    }
}

/// List the tasks of services
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Which of them.
    #[command(flatten)]
    which: Which,
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

/// Lists the tasks by slot, the newest of each slot first.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let of = |service| ListTasksRequest { service, ..ListTasksRequest::default() };
    list(global, &args.which, args.services.into_iter().map(of)).await
}

/// Lists the tasks that each request finds.
pub(in crate::cmd) async fn list(
    global: &Global,
    which: &Which,
    requests: impl Iterator<Item = ListTasksRequest>,
) -> Result<ExitCode, CommandError> {
    let (tasks, now_ms) = find(global, requests).await?;

    print(global, which, tasks, now_ms).map(|()| ExitCode::SUCCESS)
}

/// The tasks by service and slot, the newest of each slot first, and the controller's time.
pub(in crate::cmd) async fn find(
    global: &Global,
    requests: impl Iterator<Item = ListTasksRequest>,
) -> Result<(Vec<Task>, u64), CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let mut found = Vec::new();
    let mut now_ms = time::now_ms();
    for request in requests {
        let answer = control.list_tasks(request).await?.into_inner();
        now_ms = if answer.now_ms == 0 { now_ms } else { answer.now_ms };
        let mut tasks = answer.tasks;
        tasks.sort_by_key(|task| {
            (task.service_name.clone(), task.slot, std::cmp::Reverse(task.created_at_ms))
        });
        found.append(&mut tasks);
    }
    Ok((found, now_ms))
}

/// Prints those of the tasks that the filters let through.
pub(in crate::cmd) fn print(
    global: &Global,
    which: &Which,
    mut found: Vec<Task>,
    now_ms: u64,
) -> Result<(), CommandError> {
    for filter in &which.filter {
        let matches = condition(filter)?;
        found.retain(|task| matches(task));
    }
    if which.no_resolve {
        for task in &mut found {
            task.service_name.clone_from(&task.service_id);
            task.node_name.clone_from(&task.node_id);
        }
    }
    if which.quiet {
        found.iter().for_each(|task| output::line(&task.id));
    } else {
        let row = |task| TaskRow::seen(task, now_ms).whole(which.no_trunc);
        let rows: Vec<TaskRow> = found.iter().map(row).collect();
        listing::print(which.format.as_ref(), global.output, &rows)?;
    }
    Ok(())
}

/// Whether a task is to be listed.
type Condition<'a> = Box<dyn Fn(&Task) -> bool + 'a>;

fn condition(filter: &Filter) -> Result<Condition<'_>, CommandError> {
    let value = filter.value.as_str();
    Ok(match filter.key.as_str() {
        "state" => Box::new(move |task| ctl_client::view::shown_state(task) == value),
        // Docker knows only these three, and means by running whatever is to run.
        "desired-state" => Box::new(move |task| match value {
            "running" => task.desired_state <= TaskState::Running as i32,
            _ => state_name(task.desired_state) == value,
        }),
        "node" => Box::new(move |task| {
            [&task.node_name, &task.node_id, &ctl_client::view::short(&task.node_id)]
                .iter()
                .any(|known| *known == value)
        }),
        "id" => Box::new(move |task| task.id.starts_with(value)),
        "name" => Box::new(move |task| format!("{}.{}", task.service_name, task.slot).starts_with(value)),
        key => {
            let why = format!("unknown filter {key:?}; expected state, desired-state, node, id or name");
            return Err(CommandError::new(Kind::Usage, why));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_choose_tasks() {
        let task = Task {
            id: "abc".into(),
            service_name: "web".into(),
            slot: 2,
            node_name: "n1".into(),
            state: TaskState::Starting.into(),
            desired_state: TaskState::Running.into(),
            ..Task::default()
        };
        let is = |text: &str| condition(&filter::parse(text).unwrap()).unwrap()(&task);
        for text in ["state=starting", "desired-state=running", "node=n1", "id=ab", "name=web", "name=web.2"]
        {
            assert!(is(text), "{text}");
        }
        for text in ["state=running", "desired-state=shutdown", "node=n2", "id=b", "name=web.1"] {
            assert!(!is(text), "{text}");
        }
        assert!(condition(&filter::parse("color=red").unwrap()).is_err());
    }
}
