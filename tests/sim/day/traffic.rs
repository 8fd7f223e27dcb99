//! The services of the simulated day, their demand and their releases.

use controller_core::{ServiceSpec, TaskSpec};

pub(super) const HOUR: u64 = 3600;
pub(super) const DAY: u64 = 24 * HOUR;
/// The target of every service, in requests per second and task.
pub(super) const TARGET: f64 = 50.0;
/// What one request per second costs.
pub(super) const CORES_PER_REQUEST: f64 = 0.01;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum App {
    /// Scaled by requests, and updated with canaries.
    Web,
    /// Scaled by CPU.
    Worker,
    /// Used four times a day, and asleep otherwise.
    Wiki,
}

impl App {
    pub(super) const ALL: [Self; 3] = [Self::Web, Self::Worker, Self::Wiki];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Web => "web",
            Self::Worker => "worker",
            Self::Wiki => "wiki",
        }
    }

    pub(super) fn spec(self) -> ServiceSpec {
        let policy = match self {
            Self::Web => "min=2,max=20,rps=50",
            Self::Worker => "min=2,max=20,cpu=50%",
            Self::Wiki => "min=0,max=3,rps=50",
        };
        let mut spec = ServiceSpec { name: self.name().into(), replicas: 2, ..ServiceSpec::default() };
        spec.container.image = "good:0".into();
        spec.autoscale = Some(policy.parse().expect("it is a policy"));
        spec.canary = (self == Self::Web).then(|| "1,max-error-rate=5%".parse().expect("it is a canary"));
        spec.routes.push(format!("{}.test=80", self.name()).parse().expect("it is a route"));
        spec
    }

    /// Requests per second, without noise. They rise until noon and fall until midnight, and triple for ten minutes at 19:00.
    pub(super) fn demand(self, second: u64) -> f64 {
        if self == Self::Wiki {
            return if (2 * HOUR..2 * HOUR + 1200).contains(&(second % (6 * HOUR))) { 5.0 } else { 0.0 };
        }
        let daylight = 1.0 - second.abs_diff(DAY / 2) as f64 / (DAY / 2) as f64;
        let burst = if (19 * HOUR..19 * HOUR + 600).contains(&second) { 3.0 } else { 1.0 };
        (60.0 + 400.0 * daylight) * burst
    }

    /// The image that is released at this second: one every three hours. Every other one of `web` answers with errors.
    pub(super) fn release(self, second: u64) -> Option<String> {
        let number = second / (3 * HOUR) + 1;
        let name = if self == Self::Web && number.is_multiple_of(2) { "broken" } else { "good" };
        (second % (3 * HOUR) == HOUR - 20).then(|| format!("{name}:{number}"))
    }
}

pub(super) fn is_broken(spec: &TaskSpec) -> bool {
    spec.container.image.starts_with("broken")
}
