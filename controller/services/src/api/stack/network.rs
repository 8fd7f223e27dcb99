//! Plans the networks of a stack.

use controller_consensus::store::ProposeError;
use controller_core::{Command, NetworkSpec, StackContent, StackNetwork, State, is_of_stack};
use tonic::Status;

use super::plan::{Trial, about, foreign};
use crate::Context;

/// A new network, with free subnets where it names none.
pub(super) fn with_subnets(
    context: &Context,
    state: &State,
    wanted: &StackNetwork,
    content: &StackContent,
) -> Result<NetworkSpec, Status> {
    let mut spec = wanted.spec.clone();
    let services = content.services.iter().map(|service| &service.spec);
    let attached = services.filter(|service| service.networks.iter().any(|asked| asked.network == spec.name));
    let members = attached.map(|service| 1 + u64::from(service.replicas)).sum();
    let chosen = context.pools.complete_for(state, &mut spec, wanted.ipv4, wanted.ipv6, members);
    chosen.map_err(ProposeError::Refused).map_err(about("network", &spec.name))?;
    Ok(spec)
}

/// Creates a network that is missing. One that exists cannot change while tasks are on it.
pub(super) fn plan(
    trial: &mut Trial<'_>,
    wanted: &StackNetwork,
    content: &StackContent,
) -> Result<(), Status> {
    let name = &wanted.spec.name;
    let Some(live) = trial.state.network_by_name(name) else {
        let spec = with_subnets(trial.context, &trial.state, wanted, content)?;
        let create = Command::CreateNetwork { id: trial.context.ids.network(), spec, at: trial.at };
        return trial.set_up(create).map_err(about("network", name));
    };
    if !is_of_stack(&live.spec.labels, trial.stack) {
        return Err(foreign("network", name));
    }
    let has = |is_ipv4| live.spec.pools.iter().any(|pool| pool.subnet.base().is_ipv4() == is_ipv4);
    let asks = |is_ipv4| wanted.spec.pools.iter().any(|pool| pool.subnet.base().is_ipv4() == is_ipv4);
    let has_pools = wanted.spec.pools.iter().all(|pool| live.spec.pools.contains(pool))
        && (has(true), has(false)) == (wanted.ipv4 || asks(true), wanted.ipv6 || asks(false));
    let settings = |spec: &NetworkSpec| (spec.internal, spec.encrypted, spec.mtu);
    if !has_pools
        || settings(&live.spec) != settings(&wanted.spec)
        || wanted.spec.attachable && !live.spec.attachable
    {
        return Err(Status::failed_precondition(format!(
            "network {name} exists with other settings, and a network cannot be changed; give it a new name in \
             the file, and the services will move to the new one"
        )));
    }
    Ok(())
}
