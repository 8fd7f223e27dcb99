//! Quotas: how much memory, CPU and tasks the stacks of one user may have together.
//!
//! A quota binds every user of these stacks, so a team needs only one. Services count with the most that they can take
//! without anybody's help: their limits, and an autoscaled or sleeping one with its maximum of replicas.

use std::collections::BTreeMap;

use super::Object;
use crate::object::{Quota, User, UserRole};
use crate::refusal::Refusal;
use crate::spec::ServiceSpec;
use crate::state::State;

/// Refuses a change of a stack, from the state `before` to the one `after`, that takes a team further over its quota.
///
/// # Errors
/// With the amounts.
pub fn check(before: &State, after: &State, stack: &str) -> Result<(), Refusal> {
    for user in after.users().filter(|user| user.role_in(stack) == Some(UserRole::Operator)) {
        let Some(quota) = user.quota else { continue };
        let old = services(before, user);
        let new = services(after, user);
        for resource in RESOURCES {
            let limit = (resource.of)(&quota);
            if limit == 0 {
                continue;
            }
            let name = resource.name;
            let amount = |spec: &ServiceSpec| (resource.of)(&per_task(spec));
            let was_unlimited = |spec: &ServiceSpec| {
                old.get(spec.name.as_str())
                    .is_some_and(|old| amount(old) == 0 && tasks(before, old) >= tasks(after, spec))
            };
            if let Some(spec) = new.values().find(|spec| amount(spec) == 0 && !was_unlimited(spec)) {
                return Err(Refusal::OverQuota(format!(
                    "service {} needs a limit for {name}, because its stack has a quota; set deploy.resources.limits.{name}",
                    spec.name
                )));
            }
            let total = |specs: &BTreeMap<_, &ServiceSpec>| {
                specs
                    .values()
                    .map(|spec| amount(spec).saturating_mul(tasks(after, spec)))
                    .fold(0, u64::saturating_add)
            };
            if total(&new) > limit.max(total(&old)) {
                return Err(Refusal::OverQuota(format!(
                    "the stacks of user {} would have {}, and their quota is {}; use less, or ask an administrator (ctl user quota)",
                    user.name,
                    (resource.show)(total(&new)),
                    (resource.show)(limit)
                )));
            }
        }
    }
    Ok(())
}

struct Resource {
    name: &'static str,
    of: fn(&Quota) -> u64,
    show: fn(u64) -> String,
}

const RESOURCES: [Resource; 3] = [
    Resource { name: "tasks", of: |it| it.tasks, show: |count| format!("{count} tasks") },
    Resource {
        name: "memory",
        of: |it| it.memory_bytes,
        show: |bytes| format!("{} MiB of memory", bytes.div_ceil(1 << 20)),
    },
    Resource { name: "cpus", of: |it| it.nano_cpus, show: |nanos| format!("{} CPUs", nanos as f64 / 1e9) },
];

/// By name. A stack that is being deployed counts as what it will be.
fn services<'a>(state: &'a State, user: &User) -> BTreeMap<&'a str, &'a ServiceSpec> {
    let mut specs: BTreeMap<_, _> =
        state.services().map(|service| (service.spec.name.as_str(), &service.spec)).collect();
    for (stack, wanted) in state.stacks().filter_map(|stack| Some((stack, stack.wanted()?))) {
        for service in state.services_of_stack(&stack.name) {
            specs.remove(service.spec.name.as_str());
        }
        specs.extend(wanted.services.iter().map(|service| (service.spec.name.as_str(), &service.spec)));
    }
    specs.retain(|_, spec| user.role_in(Object::service(spec).stack) == Some(UserRole::Operator));
    specs
}

/// 0: it has no limit.
fn per_task(spec: &ServiceSpec) -> Quota {
    let container = &spec.container;
    let most = |limit: u64, reserved| if limit == 0 { 0 } else { limit.max(reserved) };
    Quota {
        memory_bytes: most(container.limits.memory_bytes, container.reservations.memory_bytes),
        nano_cpus: most(container.limits.nano_cpus, container.reservations.nano_cpus),
        tasks: 1,
    }
}

fn tasks(state: &State, spec: &ServiceSpec) -> u64 {
    if spec.mode.is_global() { state.nodes.size() as u64 } else { spec.max_replicas().into() }
}
