//! `ctl service inspect`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use proto::v1::{GetServiceRequest, ListTasksRequest};
use serde::Serialize;

use crate::cmd::container::options::refused::{OfInspect, Refused};
use crate::error::CommandError;
use crate::global::Global;
use crate::output;
use crate::output::rows::{ServiceRow, TaskRow, specification};
use crate::output::shape::{self, Shape};

/// Show details of a service as JSON
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Service name or ID
    service: String,
    /// Output format: json, or a Go template such as '{{.Image}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
    /// What Docker knows beyond that.
    #[command(flatten)]
    refused: Refused<OfInspect>,
}

#[derive(Debug, Serialize)]
struct Inspection {
    #[serde(flatten)]
    service: ServiceRow,
    image_digest: String,
    registry_logins: Vec<String>,
    env: Vec<String>,
    command: Vec<String>,
    log_driver: String,
    log_options: BTreeMap<String, String>,
    update_message: String,
    /// All that was asked for, under the names of the options.
    spec: serde_json::Value,
    tasks: Vec<TaskRow>,
}

/// Prints the service and its tasks.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    args.refused.check()?;
    let mut control = crate::cmd::control(global).await?;
    let request = GetServiceRequest { service: args.service };
    let service = control.get_service(request).await?.into_inner().service.unwrap_or_default();
    let request = ListTasksRequest { service: service.id.clone(), ..ListTasksRequest::default() };
    let tasks = control.list_tasks(request).await?.into_inner().tasks;
    let spec = service.spec.clone().unwrap_or_default();
    let container = spec.container.clone().unwrap_or_default();
    let logging = container.logging.unwrap_or_default();
    let found = Inspection {
        service: ServiceRow::from(&service),
        image_digest: service.image_digest,
        registry_logins: service.logins,
        env: container.env,
        command: container.command,
        log_driver: logging.driver,
        log_options: logging.options.into_iter().collect(),
        update_message: service.update_status.unwrap_or_default().message,
        spec: specification(&spec),
        tasks: tasks.iter().map(TaskRow::from).collect(),
    };
    match args.format {
        Some(format) => shape::documents(Some(&format), &[found])?,
        None => output::json(&found),
    }
    Ok(ExitCode::SUCCESS)
}
