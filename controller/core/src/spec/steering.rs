//! What a service's policies for autoscaling, canaries and following a tag mean together with the rest of its specification.

use container_spec::autoscale::{Autoscale, Cpu};

use super::validate::broken;
use crate::spec::{MAX_REPLICAS, Mode, ServiceSpec, SpecError};

/// A load within this fraction of the target changes nothing.
pub(crate) const TOLERANCE: f64 = 0.1;

impl ServiceSpec {
    /// Whether it was scaled to zero, and the next request starts a task.
    #[must_use]
    pub fn is_asleep(&self) -> bool {
        self.autoscale.is_some() && self.replicas == 0
    }

    /// Whether it is scaled to zero while nothing uses it.
    #[must_use]
    pub fn may_sleep(&self) -> bool {
        self.autoscale.as_ref().is_some_and(|policy| policy.min == 0)
    }

    /// The most replicas that it has without a user's change.
    #[must_use]
    pub fn max_replicas(&self) -> u32 {
        self.autoscale.as_ref().map_or(self.replicas, |policy| policy.max)
    }

    /// If it is autoscaled, sets its replicas as close to `replicas` as the policy allows.
    pub(crate) fn autoscale_to(&mut self, replicas: u32) {
        if let Some(policy) = &self.autoscale {
            self.replicas = policy.limit(replicas);
        }
    }

    /// If it is asleep, gives it a replica: only a task shows whether a change works.
    pub(crate) fn wake(&mut self) {
        self.autoscale_to(self.replicas.max(1));
    }

    /// The cores that autoscaling aims at for each task.
    pub(crate) fn cpu_target(&self) -> Option<f64> {
        let bases = [self.container.reservations.nano_cpus, self.container.limits.nano_cpus];
        let base = bases.into_iter().find(|nanos| *nanos > 0).map_or(1.0, cores);
        Some(match self.autoscale.as_ref()?.cpu? {
            Cpu::Percent(percent) => base * percent.get() / 100.0,
            Cpu::Cores(cores) => cores.get(),
        })
    }
}

fn cores(nanos: u64) -> f64 {
    nanos as f64 / 1e9
}

pub(super) fn validate(spec: &ServiceSpec) -> Result<(), SpecError> {
    for (field, is_set) in [("autoscale", spec.autoscale.is_some()), ("canary", spec.canary.is_some())] {
        if is_set && spec.mode != Mode::Replicated {
            return Err(broken(field, "is for replicated services, not for global services or jobs"));
        }
    }
    if spec.canary.is_some_and(|canary| canary.analysis.is_some()) && spec.route_to_tasks().is_none() {
        return Err(broken(
            "canary",
            "max-error-rate needs a route, because routers count the errors; add one",
        ));
    }
    let image = &spec.container.image;
    if spec.follow.is_some() && image.contains('@') && container_spec::image::split(image).1.is_none() {
        return Err(broken(
            "follow",
            "needs the tag of an image in a registry, not a digest or a built image",
        ));
    }
    match spec.autoscale.as_ref().and_then(|policy| conflict(spec, policy)) {
        Some(rule) => Err(broken("autoscale", rule)),
        None => Ok(()),
    }
}

fn conflict(spec: &ServiceSpec, policy: &Autoscale) -> Option<String> {
    let limit = cores(spec.container.limits.nano_cpus);
    let mut written = spec.options.mounts.iter().filter(|mount| mount.writes_data());
    Some(if policy.max > MAX_REPLICAS {
        format!("max must be at most {MAX_REPLICAS}, not {}", policy.max)
    } else if policy.counts_requests() && spec.route_to_tasks().is_none() {
        "min=0, rps and concurrency need a route, because routers count the requests; add one".to_owned()
    } else if policy.min == 0 && !spec.ports.is_empty() {
        "a connection to a published port wakes no service; remove the port, or set min=1".to_owned()
    } else if limit > 0.0 && spec.cpu_target().is_some_and(|target| target * (1.0 + TOLERANCE) >= limit) {
        format!(
            "tasks limited to {limit} cores cannot exceed this cpu target; choose at most 90% of the limit"
        )
    } else if policy.max > 1 && written.any(|mount| mount.source.contains(".Task.Slot")) {
        "each replica has a volume of its own, which scaling down would take offline; scale it by hand"
            .to_owned()
    } else {
        return None;
    })
}
