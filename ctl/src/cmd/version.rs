//! `ctl version`: of this program, and of those that it talks to.

use std::process::ExitCode;

use proto::v1::{GetClusterRequest, GetNodeRequest};
use serde::Serialize;
use serde_json::json;

use crate::error::CommandError;
use crate::global::Global;
use crate::output::shape::{self, Shape};
use crate::output::{self, Row};

/// Show the versions of ctl, the agent and the controller
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Output format: table, json, or a Go template with Docker's field names such as '{{.Server.Version}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
}

#[derive(Debug, Serialize)]
struct ProgramRow {
    program: &'static str,
    version: String,
}

impl Row for ProgramRow {
    fn headings() -> Vec<&'static str> {
        vec!["PROGRAM", "VERSION"]
    }
    fn cells(&self) -> Vec<String> {
        vec![self.program.to_owned(), self.version.clone()]
    }
}

/// Prints the versions of those that answer: a host may be in no cluster, and a cluster be driven from no host of it.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let own = env!("CARGO_PKG_VERSION").to_owned();
    let (agent, controller) = tokio::join!(of_agent(global), of_controller(global));
    if let Some(Shape::Lines(template) | Shape::Columns(template)) = &args.format {
        let versions = json!({ "Client": { "Version": own }, "Server": { "Version": agent? } });
        output::line(&shape::filled(template, &versions)?);
        return Ok(ExitCode::SUCCESS);
    }
    let mut rows = vec![ProgramRow { program: "ctl", version: own }];
    let answers = [("agent", &agent), ("controller", &controller)];
    let told = answers.into_iter().filter_map(|(program, answer)| Some((program, answer.as_ref().ok()?)));
    rows.extend(told.map(|(program, version)| ProgramRow { program, version: version.clone() }));
    let format = if let Some(Shape::Plain(format)) = args.format { format } else { global.output };
    output::list(format, &rows);
    if controller.is_ok() { Ok(ExitCode::SUCCESS) } else { agent.map(|_| ExitCode::SUCCESS) }
}

async fn of_agent(global: &Global) -> Result<String, CommandError> {
    Ok(super::agent(global).await?.get_node(GetNodeRequest {}).await?.into_inner().version)
}

async fn of_controller(global: &Global) -> Result<String, CommandError> {
    Ok(super::control(global).await?.get_cluster(GetClusterRequest {}).await?.into_inner().version)
}
