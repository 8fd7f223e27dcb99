//! `ctl container inspect`: all that is known, as JSON.

use std::process::ExitCode;

use proto::v1::InspectContainerRequest;
use serde_json::Value;

use super::several::{Containers, Failures};
use crate::client::Node;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::shape::{self, Shape};

/// Show details of containers as JSON
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Include the size of each container's writable layer (scans every file)
    #[arg(long, short = 's')]
    size: bool,
    /// Output format: json, or a Go template applied to each container, such as '{{.State.Status}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
    /// Which containers.
    #[command(flatten)]
    pub(super) containers: Containers,
}

/// Prints an array with an object for each container that is there.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut agent = crate::cmd::agent(global).await?;
    let is_one = args.containers.containers.len() == 1;
    let mut found = Vec::new();
    let mut failures = Failures::default();
    for container in args.containers.containers {
        match one(&mut agent, container.clone(), args.size).await {
            Ok(document) => found.push(document),
            Err(error) if is_one => return Err(error),
            Err(error) => failures.add(&container, error)?,
        }
    }
    shape::documents(args.format.as_ref(), &found)?;
    Ok(failures.exit_code())
}

/// All about one container.
pub(super) async fn one(agent: &mut Node, container: String, size: bool) -> Result<Value, CommandError> {
    let answer = agent.inspect_container(InspectContainerRequest { container, size }).await?;
    let document = serde_json::from_str(&answer.into_inner().json);
    document.map_err(|error| CommandError::internal(format!("the agent sent invalid JSON: {error}")))
}
