//! `ctl service explain`: why a service is as it is, node by node.

use std::process::ExitCode;

use ctl_client::view::{Explanation, printable};
use proto::v1::ExplainServiceRequest;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::{self, Format};

/// Explain why a service's tasks are pending, how it is scaled, and which nodes can run another
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Service name or ID
    service: String,
}

/// Prints the explanation.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut steer = crate::cmd::steer(global).await?;
    let request = ExplainServiceRequest { service: args.service.clone() };
    let told = Explanation::from(steer.explain_service(request).await?.into_inner());
    match global.output {
        Format::Json => output::json(&told),
        Format::Table => told.lines(&args.service).iter().for_each(|line| output::line(&printable(line))),
    }
    Ok(ExitCode::SUCCESS)
}
