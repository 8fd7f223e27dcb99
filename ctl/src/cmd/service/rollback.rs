//! `ctl service rollback` and `ctl service revisions`.

use std::process::ExitCode;

use proto::v1::{ListRevisionsRequest, Revision, RollBackServiceRequest};
use serde::Serialize;

use super::converge::{self, Change};
use super::waiting::Waiting;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::{short_digest, short_image};
use crate::output::{self, Row, time};

/// Roll back a service to an earlier revision
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Revision to roll back to (default: the most recent earlier revision that did not fail)
    #[arg(long, value_name = "REVISION")]
    to: Option<u64>,
    /// Also return to the volumes of that revision; by default a stack's service keeps the data that it has
    #[arg(long)]
    volumes: bool,
    /// How it is waited for.
    #[command(flatten)]
    waiting: Waiting,
    /// Service name or ID
    service: String,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    roll_back(global, args.service, args.to, args.volumes, &args.waiting).await
}

/// Rolls a service back to the revision `to`, or else to the last good one, and waits for its tasks.
pub(super) async fn roll_back(
    global: &Global,
    service: String,
    to: Option<u64>,
    roll_back_volumes: bool,
    waiting: &Waiting,
) -> Result<ExitCode, CommandError> {
    let mut steer = crate::cmd::steer(global).await?;
    let request =
        RollBackServiceRequest { service, to: to.unwrap_or(0), restore_at_version: 0, roll_back_volumes };
    let answer = steer.roll_back_service(request).await?.into_inner();
    output::warnings(&answer.warnings);
    let service = answer.service.unwrap_or_default();
    let name = service.spec.clone().unwrap_or_default().name;
    if !waiting.detach {
        let mut control = crate::cmd::control(global).await?;
        let waited = converge::wait(&mut control, &name, &Change::of(&service), waiting).await;
        if !waited.map_err(|error| what_runs(error, &name))? {
            return Ok(ExitCode::SUCCESS);
        }
    }
    output::line(&format!("{name} runs revision {}", service.spec_version));
    Ok(ExitCode::SUCCESS)
}

/// The error, with how to see what it left behind.
pub(super) fn what_runs(error: CommandError, service: &str) -> CommandError {
    let next = format!("see its tasks:  ctl service ps {service}");
    if error.kind == Kind::NotConverged { error.hint(next) } else { error }
}

/// List the revisions that a service can be rolled back to
#[derive(Debug, clap::Args)]
pub struct RevisionsArgs {
    /// Service name or ID
    service: String,
}

#[derive(Debug, Serialize)]
struct RevisionRow {
    revision: u64,
    current: bool,
    failed: bool,
    since: String,
    #[serde(skip)]
    age: String,
    image: String,
    image_digest: String,
    command: Vec<String>,
    env: Vec<String>,
}

impl From<Revision> for RevisionRow {
    fn from(revision: Revision) -> Self {
        let container = revision.container.unwrap_or_default();
        Self {
            revision: revision.number,
            current: revision.is_current,
            failed: revision.has_failed,
            since: time::rfc3339(revision.since_ms),
            age: time::age(revision.since_ms, time::now_ms()),
            image: short_image(&container.image),
            image_digest: revision.image_digest,
            command: container.command,
            env: container.env,
        }
    }
}

impl Row for RevisionRow {
    fn headings() -> Vec<&'static str> {
        vec!["REVISION", "STATUS", "SINCE", "IMAGE", "DIGEST", "COMMAND"]
    }
    fn cells(&self) -> Vec<String> {
        vec![
            self.revision.to_string(),
            match (self.current, self.failed) {
                (true, false) => "current",
                (true, true) => "current, failed",
                (false, true) => "failed",
                (false, false) => "",
            }
            .to_owned(),
            self.age.clone(),
            self.image.clone(),
            short_digest(&self.image_digest),
            self.command.join(" "),
        ]
    }
}

/// Prints them.
pub(super) async fn revisions(global: &Global, args: RevisionsArgs) -> Result<ExitCode, CommandError> {
    let mut steer = crate::cmd::steer(global).await?;
    let request = ListRevisionsRequest { service: args.service };
    let revisions = steer.list_revisions(request).await?.into_inner().revisions;
    output::list(global.output, &revisions.into_iter().map(RevisionRow::from).collect::<Vec<_>>());
    Ok(ExitCode::SUCCESS)
}
