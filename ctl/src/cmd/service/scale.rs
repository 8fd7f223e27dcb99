//! `ctl service scale`.

use std::process::ExitCode;

use ctl_client::service::scale;
use proto::v1::GetServiceRequest;

use super::converge;
use super::waiting::Waiting;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Set the number of replicas of services: NAME=REPLICAS
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Service name and its new number of replicas
    #[arg(required = true, value_name = "NAME=REPLICAS", value_parser = target)]
    targets: Vec<(String, u32)>,
    /// How it is waited for.
    #[command(flatten)]
    waiting: Waiting,
}

fn target(text: &str) -> Result<(String, u32), String> {
    let (name, count) =
        text.split_once('=').ok_or_else(|| format!("{text:?} has no \"=\"; expected NAME=REPLICAS"))?;
    if name.is_empty() {
        return Err(format!("{text:?} names no service; expected NAME=REPLICAS"));
    }
    Ok((name.to_owned(), super::create::replicas(count)?))
}

/// Scales each service and waits.
pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let mut control = crate::cmd::control(global).await?;
    for (name, _) in &args.targets {
        // A slip in the third name must not leave two services changed.
        control.get_service(GetServiceRequest { service: name.clone() }).await?;
    }
    let mut changed = Vec::new();
    for (name, replicas) in args.targets {
        let change = scale(&mut control, &name, replicas).await?;
        changed.push((name, replicas, change));
    }
    for (name, replicas, change) in changed {
        if !args.waiting.detach {
            let waited = converge::wait(&mut control, &name, &change, &args.waiting).await;
            let waited = waited.map_err(|error| {
                let next = format!(
                    "the service keeps its new replica count and keeps retrying:  ctl service ps {name}"
                );
                if error.kind == Kind::NotConverged { error.hint(next) } else { error }
            })?;
            if !waited {
                break;
            }
        }
        output::line(&format!("{name} scaled to {replicas}"));
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_a_name_and_a_count() {
        assert_eq!(target("web=10"), Ok(("web".into(), 10)));
        for text in ["web", "=3", "web=", "web=-1", "web=x"] {
            assert!(target(text).is_err(), "{text}");
        }
    }
}
