//! The flags of `create` and `update` for autoscaling, canaries and following a tag.

use std::fmt::Display;
use std::str::FromStr;

use container_spec::autoscale::Autoscale;
use container_spec::canary::Canary;
use container_spec::follow::Follow;
use container_spec::settings::{OFF, unless_off};
use ctl_client::service::{follows_tag, has_scaling_policy, too_old_for_policies};
use proto::v1::{Service, ServiceSpec};

use crate::error::CommandError;

/// Each flag replaces the whole policy.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct Scaling {
    /// Scale with the load, as in min=2,max=20,cpu=70%, or "off". Targets per task: cpu, rps, concurrency, or metric with
    /// metric-target and metric-port. With min=0, a service with a route sleeps until a request arrives
    #[arg(long, value_name = "POLICY", value_parser = policy::<Autoscale>, help_heading = "Tasks")]
    autoscale: Option<String>,
    /// Stop each update after COUNT tasks until `ctl service promote`, or "off". With COUNT,max-error-rate=5%, their error
    /// rate promotes the update or rolls it back
    #[arg(long, value_name = "COUNT", value_parser = policy::<Canary>, help_heading = "Updates")]
    update_canary: Option<String>,
    /// Roll out each new digest of the image's tag: "on", how often to look for one (such as 10m), or "off"
    #[arg(long, value_name = "INTERVAL", value_parser = policy::<Follow>, help_heading = "Updates")]
    follow_tag: Option<String>,
}

/// A policy as the controller writes it.
fn policy<T: FromStr<Err = container_spec::ParseError> + Display>(text: &str) -> Result<String, String> {
    Ok(unless_off::<T>(text)?.map_or_else(|| OFF.to_owned(), |policy| policy.to_string()))
}

impl Scaling {
    /// Changes what was named.
    pub(super) fn change(&self, spec: &mut ServiceSpec) {
        // Nothing would wake it any more.
        if spec.autoscale.is_some() && self.autoscale.as_deref() == Some(OFF) {
            spec.replicas = spec.replicas.max(1);
        }
        spec.autoscale = self.autoscale.clone().or(spec.autoscale.take());
        spec.follow = self.follow_tag.clone().or(spec.follow.take());
        spec.canary = self.update_canary.clone().or(spec.canary.take());
    }
}

/// Fails if an older controller has stored the service without the policies that were `asked` for.
pub(super) fn check_stored(asked: &ServiceSpec, stored: &Service) -> Result<(), CommandError> {
    if [has_scaling_policy, follows_tag]
        .iter()
        .any(|has| has(asked) && !stored.spec.as_ref().is_some_and(has))
    {
        return Err(
            too_old_for_policies().hint(format!("all other settings of service {} were applied", asked.name))
        );
    }
    Ok(())
}
