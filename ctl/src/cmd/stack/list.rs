//! What looks at stacks: `ls`, `revisions`, `services`, `ps` and `logs`.

use std::process::ExitCode;

use proto::v1::stack_revision::State;
use proto::v1::{ListStacksRequest, ListTasksRequest, Stack, StackRevision};
use serde::Serialize;

use super::{short, show};
use crate::cmd::lines;
use crate::cmd::listing::Listing;
use crate::cmd::service::{logs, ps};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, Row, time};

/// A stack
#[derive(Debug, clap::Args)]
pub struct Named {
    /// Stack name
    stack: String,
}

/// List the services of a stack
#[derive(Debug, clap::Args)]
pub struct ServicesArgs {
    /// Which of them, and how.
    #[command(flatten)]
    listing: Listing,
    /// Stack name
    stack: String,
}

/// List the tasks of a stack
#[derive(Debug, clap::Args)]
pub struct PsArgs {
    /// Which of them, and how.
    #[command(flatten)]
    which: ps::Which,
    /// Stack name
    stack: String,
}

/// Show the logs of a stack's services
#[derive(Debug, clap::Args)]
pub struct LogsArgs {
    /// Which lines of each task.
    #[command(flatten)]
    which: lines::Which,
    /// Stack name
    stack: String,
    /// Only these services, by their names in the Compose file
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct StackRow {
    name: String,
    services: usize,
    running: u32,
    wanted: u32,
    /// The one that runs; 0 before the first has worked.
    revision: u64,
    /// Of the last change.
    status: &'static str,
    updated: String,
    #[serde(skip)]
    age: String,
    user: String,
    addresses: Vec<String>,
}

impl From<&Stack> for StackRow {
    fn from(stack: &Stack) -> Self {
        let last = stack.revisions.last().cloned().unwrap_or_default();
        Self {
            name: stack.name.clone(),
            services: stack.services.len(),
            running: stack.services.iter().map(|service| service.running + service.completed).sum(),
            wanted: stack.services.iter().map(|service| service.wanted).sum(),
            revision: current(stack),
            // Docker's client deploys without revisions.
            status: if stack.revisions.is_empty() { "deployed" } else { status(last.state()) },
            updated: time::rfc3339(last.started_at_ms),
            age: time::age(last.started_at_ms, time::now_ms()),
            user: last.user,
            addresses: show::addresses(stack),
        }
    }
}

impl Row for StackRow {
    fn headings() -> Vec<&'static str> {
        vec!["NAME", "SERVICES", "TASKS", "REVISION", "LAST CHANGE", "AGE", "BY", "ADDRESSES"]
    }
    fn cells(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.services.to_string(),
            format!("{}/{}", self.running, self.wanted),
            self.revision.to_string(),
            self.status.to_owned(),
            self.age.clone(),
            self.user.clone(),
            self.addresses.join(", "),
        ]
    }
}

#[derive(Debug, Serialize)]
struct RevisionRow {
    revision: u64,
    current: bool,
    status: &'static str,
    started: String,
    #[serde(skip)]
    age: String,
    user: String,
    restores: Option<u64>,
    error: String,
    #[serde(skip)]
    summary: String,
    changes: Vec<show::Change>,
}

impl Row for RevisionRow {
    fn headings() -> Vec<&'static str> {
        vec!["REVISION", "STATUS", "AGE", "BY", "CHANGES", "ERROR"]
    }
    fn cells(&self) -> Vec<String> {
        let back = self.restores.map(|number| format!("back to {number}: ")).unwrap_or_default();
        vec![
            self.revision.to_string(),
            if self.current { "current" } else { self.status }.to_owned(),
            self.age.clone(),
            self.user.clone(),
            format!("{back}{}", self.summary),
            self.error.clone(),
        ]
    }
}

fn current(stack: &Stack) -> u64 {
    stack
        .revisions
        .iter()
        .rfind(|revision| revision.state() == State::Deployed)
        .map_or(0, |revision| revision.number)
}

fn status(state: State) -> &'static str {
    match state {
        State::Deploying => "deploying",
        State::Deployed => "deployed",
        State::RollingBack => "rolling back",
        State::RolledBack => "rolled back",
        State::Failed => "failed",
        State::Removing => "removing",
    }
}

async fn get(global: &Global, name: &str) -> Result<Stack, CommandError> {
    super::get(&mut super::client(global).await?, name).await
}

pub(super) async fn stacks(global: &Global) -> Result<ExitCode, CommandError> {
    let stacks = super::client(global).await?.list_stacks(ListStacksRequest {}).await?.into_inner().stacks;
    output::list(global.output, &stacks.iter().map(StackRow::from).collect::<Vec<_>>());
    Ok(ExitCode::SUCCESS)
}

pub(super) async fn revisions(global: &Global, args: Named) -> Result<ExitCode, CommandError> {
    let stack = get(global, &args.stack).await?;
    let row = |revision: &StackRevision| RevisionRow {
        revision: revision.number,
        current: revision.number == current(&stack),
        status: status(revision.state()),
        started: time::rfc3339(revision.started_at_ms),
        age: time::age(revision.started_at_ms, time::now_ms()),
        user: revision.user.clone(),
        restores: (revision.restores != 0).then_some(revision.restores),
        error: revision.message.clone(),
        summary: show::summary(&revision.differences),
        changes: revision.differences.iter().map(show::Change::from).collect(),
    };
    output::list(global.output, &stack.revisions.iter().rev().map(row).collect::<Vec<_>>());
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
    let services = get(global, &args.stack).await?.services.into_iter();
    let mut names: Vec<String> = services.filter_map(|service| Some(service.spec?.name)).collect();
    let is = |name: &str, asked: &str| name == asked || short(&args.stack, name) == asked;
    if let Some(unknown) = args.services.iter().find(|asked| !names.iter().any(|name| is(name, asked))) {
        return Err(CommandError::new(
            Kind::NotFound,
            format!("stack {} has no service {unknown:?}", args.stack),
        )
        .hint(format!("list its services:  ctl stack services {}", args.stack)));
    }
    names.retain(|name| args.services.is_empty() || args.services.iter().any(|asked| is(name, asked)));
    logs::of_services(global, &args.which, names).await
}
