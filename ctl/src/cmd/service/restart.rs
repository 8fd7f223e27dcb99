//! `ctl service restart`: replaces the tasks of services that have not changed, as an update would.

use std::process::ExitCode;
use std::time::Duration;

use proto::v1::{GetServiceRequest, Service, UpdateServiceRequest};

use super::converge::{self, Change};
use super::waiting::Waiting;
use crate::error::CommandError;
use crate::global::Global;
use crate::output;

/// How a restart is waited for
#[derive(Debug, clap::Args)]
pub(in crate::cmd) struct Flags {
    /// As for any change.
    #[command(flatten)]
    waiting: Waiting,
}

impl Flags {
    /// Waits as long as `ctl service restart` does by default.
    pub(in crate::cmd) fn waiting(quiet: bool) -> Self {
        let mut waiting = Waiting::at_most(Duration::from_mins(10));
        waiting.quiet = quiet;
        Self { waiting }
    }
}

/// Replace the tasks of services, in a rolling update that changes nothing else
#[derive(Debug, clap::Args)]
pub struct Args {
    /// How it is waited for.
    #[command(flatten)]
    flags: Flags,
    /// Service names or IDs
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut control = crate::cmd::control(global).await?;

    let mut services = Vec::new();
    for service in args.services {
        services.extend(control.get_service(GetServiceRequest { service }).await?.into_inner().service);
    }
    all(global, services, &args.flags).await?.iter().for_each(|name| output::line(name));
    Ok(ExitCode::SUCCESS)
}

/// Restarts services, and returns the names of those that it has. Those without an address go first: the others may need them to start.
pub(in crate::cmd) async fn all(
    global: &Global,
    mut services: Vec<Service>,
    flags: &Flags,
) -> Result<Vec<String>, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    let has_address =
        |service: &Service| service.spec.iter().any(|spec| !spec.routes.is_empty() || !spec.ports.is_empty());
    services.sort_by_key(|service| (has_address(service), service.id.clone()));
    services.dedup_by(|one, other| one.id == other.id);

    let mut restarted = Vec::new();
    for group in services.chunk_by(|one, other| has_address(one) == has_address(other)) {
        let mut changes = Vec::new();
        for service in group {
            let mut spec = service.spec.clone().unwrap_or_default();
            spec.force = spec.force.wrapping_add(1);
            let name = spec.name.clone();

            let request = UpdateServiceRequest { spec: Some(spec), ..UpdateServiceRequest::default() };
            let answer = ctl_client::service::update(&mut control, service, request).await?;
            changes.push((name, Change::of(&answer.service.unwrap_or_default())));
        }

        for (name, change) in changes {
            if !flags.waiting.detach && !converge::wait(&mut control, &name, &change, &flags.waiting).await? {
                return Ok(restarted);
            }
            restarted.push(name);
        }
    }
    Ok(restarted)
}
