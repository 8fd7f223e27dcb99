//! `ctl container top`.

use std::process::ExitCode;

use proto::v1::TopContainerRequest;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, rows::ProcessRow};

/// List the processes of a running container, with their PIDs on the host
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Container name or ID
    pub(in crate::cmd) container: String,
    /// Options for ps, as in Docker; not supported.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, hide = true)]
    pub(in crate::cmd) options: Vec<String>,
}

/// Lists them.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    if let Some(option) = args.options.first() {
        let text =
            format!("the ps option {option:?} is not supported: the process list does not come from ps");
        return Err(CommandError::new(Kind::Usage, text)
            .hint("show all fields:  ctl container top --output json NAME"));
    }
    let mut agent = crate::cmd::agent(global).await?;
    let request = TopContainerRequest { container: args.container };
    let processes = agent.top_container(request).await?.into_inner().processes;
    output::list(global.output, &processes.iter().map(ProcessRow::from).collect::<Vec<_>>());
    Ok(ExitCode::SUCCESS)
}
