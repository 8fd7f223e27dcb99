//! What one container of a service is made of. The controller carries it and schedules by its reservations;
//! the meaning of the rest is the agent's.

use std::collections::BTreeMap;

use container_spec::architecture::SUPPORTED;
use container_spec::task::ONE_OFF_LABEL;
use serde::{Deserialize, Serialize};

use crate::resources::Resources;
use crate::spec::{Constraint, Logging, ServiceFile};

/// One container. Empty and zero mean "as the image says" or the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerSpec {
    /// Image reference: `roadstead/hello`, `localhost:5000/web:1`, or with `@sha256:...`.
    pub image: String,
    /// The architectures that the image is built for, if that excludes some nodes; empty if it does not, or is unknown.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub architectures: Vec<String>,
    /// Replaces the image's entrypoint.
    pub entrypoint: Vec<String>,
    /// Arguments; replaces the image's command.
    pub command: Vec<String>,
    /// `NAME=value`.
    pub env: Vec<String>,
    /// `uid`, `uid:gid` or a name of the image.
    pub user: String,
    /// Directory the program starts in.
    pub working_dir: String,
    /// Host name; empty means the task's short id.
    pub hostname: String,
    /// For people and tools.
    pub labels: BTreeMap<String, String>,
    /// Seconds between SIGTERM and SIGKILL; 0 means 10.
    pub stop_grace_seconds: u32,
    /// Enforced by the kernel.
    pub limits: Resources,
    /// Counted by the scheduler.
    pub reservations: Resources,
    /// How many units of each generic resource it takes: `gpu` 1; or `gpu=GPU-1` 1 for the unit with that name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub generic: BTreeMap<String, u32>,
    /// `node.hostname==n1`, `node.labels.zone!=a`; see [`crate::spec::constraint`].
    pub placement_constraints: Vec<String>,
    /// Whether constraints on `node.role` work as in Swarm. Those from before generation 7 keep their meaning:
    /// `node.role==worker` matches every node, and a change of role moves no task.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub exact_roles: bool,
    /// What of its output is kept.
    pub logging: Logging,
    /// Secrets and configs that it finds as files.
    pub files: Vec<ServiceFile>,
}

impl ContainerSpec {
    /// The distributed images that carry its project's files.
    pub fn archive_images(&self) -> impl Iterator<Item = &String> {
        self.files.iter().map(|file| &file.image).filter(|image| !image.is_empty())
    }

    /// Its placement constraints, which were checked when the service was stated, and that of its image.
    pub fn constraints(&self) -> impl Iterator<Item = Constraint> {
        let parsed = self.placement_constraints.iter().filter_map(|text| Constraint::parse(text).ok());
        let stated =
            parsed.map(|constraint| if self.exact_roles { constraint } else { constraint.into_legacy() });
        stated.chain(Constraint::of_image(&self.architectures))
    }

    /// Sets [`Self::architectures`] from all that its image has variants for.
    pub fn set_architectures(&mut self, built_for: &[String]) {
        let has = |name: &str| built_for.iter().any(|built| built == name);
        let runs_everywhere = SUPPORTED.iter().all(|(wide, _)| has(wide));
        let best =
            |(wide, narrow): (&'static str, &'static str)| [wide, narrow].into_iter().find(|name| has(name));
        let names = SUPPORTED.into_iter().filter_map(best).filter(|_| !runs_everywhere);
        self.architectures = names.map(str::to_owned).collect();
    }

    /// Sets [`Self::exact_roles`], unless the constraints on `node.role` are the legacy ones that it had `before`.
    pub fn choose_role_rules(&mut self, before: Option<&Self>) {
        let roles = |spec: &Self| spec.constraints().filter(Constraint::is_of_role).collect::<Vec<_>>();
        self.exact_roles = false;
        let legacy = roles(self);
        self.exact_roles = !legacy.is_empty() && before.is_none_or(|before| roles(before) != legacy);
    }
}

/// Whether this is the container of a one-off job.
#[must_use]
pub fn is_one_off(container: &ContainerSpec) -> bool {
    container.labels.contains_key(ONE_OFF_LABEL)
}

/// On the container of a one-off job: the stack of its origin; empty: none.
pub(crate) const ORIGIN_STACK_LABEL: &str = "roadstead.one-off.stack";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_image_that_excludes_some_nodes_has_architectures() {
        let kept = |built_for: &str| {
            let mut container = ContainerSpec::default();
            container.set_architectures(&built_for.split(' ').map(str::to_owned).collect::<Vec<_>>());
            container.architectures.join(" ")
        };
        let images = ["arm64 s390x amd64", "386 amd64", "arm arm amd64", "arm64", "riscv64"];
        assert_eq!(images.map(kept), ["", "amd64", "amd64 arm", "arm64", ""]);
    }
}
