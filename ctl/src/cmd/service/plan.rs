//! `ctl service plan`: what a change would do, without doing it.

use std::process::ExitCode;

use proto::v1::{
    GetServiceRequest, PlanServiceRequest, PlanServiceResponse, PlannedMove, UpdateServiceRequest,
    plan_service_request,
};
use serde::Serialize;

use super::update::Changes;
use crate::error::CommandError;
use crate::global::Global;
use crate::output::rows::short_image;
use crate::output::{self, Row};

/// Show what an update would do, step by step, without applying it (dry run)
#[derive(Debug, clap::Args)]
pub struct Args {
    /// What would change.
    #[command(flatten)]
    changes: Changes,
    /// Service name or ID
    service: String,
}

#[derive(Debug, Serialize)]
struct MoveRow {
    step: u32,
    task: String,
    action: &'static str,
    node: String,
    image: String,
    reason: String,
}

impl From<PlannedMove> for MoveRow {
    fn from(planned: PlannedMove) -> Self {
        Self {
            step: planned.wave + 1,
            task: format!("{}.{}", planned.service, planned.slot),
            action: match (planned.starts, planned.node.is_empty()) {
                (true, true) => "waits",
                (true, false) => "starts",
                (false, _) => "stops",
            },
            node: planned.node,
            image: short_image(&planned.image),
            reason: planned.reason,
        }
    }
}

impl Row for MoveRow {
    fn headings() -> Vec<&'static str> {
        vec!["STEP", "TASK", "ACTION", "NODE", "IMAGE", "WHY"]
    }
    fn cells(&self) -> Vec<String> {
        vec![
            self.step.to_string(),
            self.task.clone(),
            self.action.to_owned(),
            self.node.clone(),
            self.image.clone(),
            self.reason.clone(),
        ]
    }
}

/// Prints what would happen.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let request = GetServiceRequest { service: args.service };
    let service = control.get_service(request).await?.into_inner().service.unwrap_or_default();
    let mut spec = service.spec.unwrap_or_default();
    args.changes.make(&mut spec)?;
    let version = service.version;
    let service = service.id;
    let update =
        UpdateServiceRequest { service, version, spec: Some(spec), ..UpdateServiceRequest::default() };
    show(global, plan_service_request::Change::Update(update)).await
}

/// Prints what a change would do.
pub(in crate::cmd) async fn show(
    global: &Global,
    change: plan_service_request::Change,
) -> Result<ExitCode, CommandError> {
    let mut steer = crate::cmd::steer(global).await?;
    let request = PlanServiceRequest { change: Some(change) };
    let PlanServiceResponse { moves, is_cut } = steer.plan_service(request).await?.into_inner();
    if moves.is_empty() {
        output::note("no task would start or stop");
    }
    output::list(global.output, &moves.into_iter().map(MoveRow::from).collect::<Vec<_>>());
    if is_cut {
        output::note("further steps are not shown");
    }
    Ok(ExitCode::SUCCESS)
}
