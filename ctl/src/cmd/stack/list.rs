//! The commands that only read stacks: `ls`, `revisions`, `services`, `ps` and `logs`.

use std::process::ExitCode;

use ctl_client::Target;
use ctl_client::view::stack::{RevisionRow, StackRow, local_name};
use proto::v1::{ListStacksRequest, ListTasksRequest, ServiceLogsRequest, Stack};

use crate::cmd::folder::{self, StackName};
use crate::cmd::listing::{self, Listing};
use crate::cmd::service::{logs, ps};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;
use crate::output::shape::{self, Shape};

/// A stack
#[derive(Debug, clap::Args)]
pub struct Named {
    /// Which one.
    #[command(flatten)]
    pub(super) stack: StackName,
}

/// List stacks
#[derive(Debug, clap::Args)]
pub struct LsArgs {
    /// Output format: table, json, a Go template with Docker's field names such as '{{.Name}}', or table
    /// TEMPLATE
    #[arg(long, value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
}

/// List the services of a stack
#[derive(Debug, clap::Args)]
pub struct ServicesArgs {
    /// Which of them, and how.
    #[command(flatten)]
    listing: Listing,
    /// Of which stack.
    #[command(flatten)]
    stack: StackName,
}

/// List the tasks of a stack
#[derive(Debug, clap::Args)]
pub struct PsArgs {
    /// Which of them, and how.
    #[command(flatten)]
    which: ps::Which,
    /// Of which stack.
    #[command(flatten)]
    stack: StackName,
}

/// Show the logs of a stack's services, merged by time
#[derive(Debug, clap::Args)]
pub struct LogsArgs {
    /// Which lines of each task.
    #[command(flatten)]
    selection: logs::Selection,
    /// Of which stack.
    #[command(flatten)]
    stack: StackName,
    /// Only these services, by their names in the Compose file
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

async fn get(global: &Global, name: &StackName) -> Result<Stack, CommandError> {
    folder::get_stack(global, &name.find(global).await?).await
}

pub(in crate::cmd) async fn stacks(global: &Global, args: LsArgs) -> Result<ExitCode, CommandError> {
    let listed = Target::from(global).stacks().await?.list_stacks(ListStacksRequest {}).await?;
    let rows: Vec<_> = listed.get_ref().stacks.iter().map(StackRow::from).collect();
    listing::print(args.format.as_ref(), global.output, &rows)?;
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn revisions(global: &Global, args: Named) -> Result<ExitCode, CommandError> {
    output::list(global.output, &RevisionRow::all(&get(global, &args.stack).await?));
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn services(global: &Global, args: ServicesArgs) -> Result<ExitCode, CommandError> {
    args.listing.print(global, get(global, &args.stack).await?.services)
}

pub(super) async fn tasks(global: &Global, args: PsArgs) -> Result<ExitCode, CommandError> {
    let services = get(global, &args.stack).await?.services.into_iter();
    let requests =
        services.map(|service| ListTasksRequest { service: service.id, ..ListTasksRequest::default() });
    ps::list(global, &args.which, requests).await
}

pub(super) async fn logs(global: &Global, args: LogsArgs) -> Result<ExitCode, CommandError> {
    let stack = args.stack.find(global).await?;
    let outcome = logs_of(global, &args.selection, &stack, &args.services).await;

    // In a project's folder, the first name may be a service's.
    if outcome.as_ref().is_err_and(|error| error.kind == Kind::NotFound)
        && let Some(here) = folder::stack_here(global, Some(&stack)).await.filter(|here| here.name != stack)
    {
        return logs_of(global, &args.selection, &here.name, &[vec![stack], args.services].concat()).await;
    }
    outcome
}

/// Prints the logs of these services of a stack, or of all.
pub(in crate::cmd) async fn logs_of(
    global: &Global,
    selection: &logs::Selection,
    stack: &str,
    services: &[String],
) -> Result<ExitCode, CommandError> {
    let is = |name: &str, asked: &str| folder::is_called(stack, name, asked);
    let is_wanted = |name: &str| services.is_empty() || services.iter().any(|asked| is(name, asked));
    let print = |request| logs::print(global, selection, request, selection.prefix(), is_wanted);
    let of_stack = ServiceLogsRequest { stack: stack.to_owned(), ..selection.request() };
    let of_service = |name: &String| ServiceLogsRequest { service: name.clone(), ..selection.request() };

    let current = match folder::get_stack(global, stack).await {
        // Nodes keep the logs of a removed stack.
        Err(unknown) if unknown.kind == Kind::NotFound => {
            return print(of_stack)
                .await
                .map_err(|error| if error.kind == Kind::NotFound { unknown } else { error });
        }
        found => found?,
    };
    let mut names: Vec<String> =
        current.services.into_iter().filter_map(|service| Some(service.spec?.name)).collect();
    let changes = current.revisions.iter().flat_map(|revision| &revision.differences);
    let past_and_present =
        changes.filter(|change| change.kind == "service").map(|change| &change.name).chain(&names);
    if let Some(unknown) = services.iter().find(|asked| !past_and_present.clone().any(|name| is(name, asked)))
    {
        return Err(CommandError::new(Kind::NotFound, format!("stack {stack} has no service {unknown:?}"))
            .hint(format!("list its services:  ctl stack services {stack}"))
            .hint(format!("if it was removed:  ctl service logs {stack}_{}", local_name(stack, unknown))));
    }
    names.retain(|name| is_wanted(name));
    let revision = of_stack.revision;
    if let ([_], [name], 0) = (services, names.as_slice(), revision) {
        return print(of_service(name)).await;
    }
    match print(of_stack).await {
        // An older controller reads only single services.
        Err(error) if error.kind == Kind::NotFound && revision == 0 => {}
        Err(error)
            if error.kind == Kind::NotFound && current.revisions.iter().any(|one| one.number == revision) =>
        {
            let message = "the controller is too old to select the logs of a revision";
            return Err(CommandError::new(Kind::Invalid, message).hint("upgrade the controllers"));
        }
        outcome => return outcome,
    }
    let codes = futures::future::try_join_all(names.iter().map(of_service).map(print)).await?;
    Ok(codes.into_iter().find(|code| *code != ExitCode::SUCCESS).unwrap_or(ExitCode::SUCCESS))
}
