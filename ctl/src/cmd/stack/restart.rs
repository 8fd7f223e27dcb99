//! `ctl stack restart` and `ctl compose restart`.

use std::process::ExitCode;

use ctl_client::view::is_job;
use proto::v1::Stack;

use crate::cmd::folder::{self, StackName};
use crate::cmd::service::restart::{self, Flags};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Replace the tasks of a stack's services, and change nothing else
#[derive(Debug, clap::Args)]
pub struct Args {
    /// How it is waited for.
    #[command(flatten)]
    flags: Flags,
    /// Of which stack.
    #[command(flatten)]
    stack: StackName,
    /// Only these services, by their names in the Compose file; a job runs again only if it is named
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

pub(super) async fn run(global: &Global, mut args: Args) -> Result<ExitCode, CommandError> {
    let name = args.stack.find(global).await?;
    let stack = match folder::get_stack(global, &name).await {
        // In a project's folder, the first name may be a service's.
        Err(error) if error.kind == Kind::NotFound => {
            let here = folder::stack_here(global, Some(&name)).await.ok_or(error)?;
            args.services.push(name);
            here
        }
        found => found?,
    };

    of(global, &stack, &args.services, &args.flags).await
}

/// Restarts these services of a stack; without names, all that are no jobs.
pub(in crate::cmd) async fn of(
    global: &Global,
    stack: &Stack,
    names: &[String],
    flags: &Flags,
) -> Result<ExitCode, CommandError> {
    let mut services = Vec::new();
    for name in names {
        services.push(folder::service_in(stack, name)?.clone());
    }
    if names.is_empty() {
        services.extend(stack.services.iter().filter(|service| !is_job(service)).cloned());
    }

    restart::all(global, services, flags).await?.iter().for_each(|name| output::line(name));
    Ok(ExitCode::SUCCESS)
}
