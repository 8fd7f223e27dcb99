//! The rules a specification must keep before anything is done with it. Each error names the field and the rule.

use std::collections::BTreeMap;

use crate::resources::{Bytes, generic::kind_of};
use crate::spec::{Constraint, ContainerSpec, Placement, ServiceSpec, file, image, placement::preference};

/// The most replicas one service may have.
pub const MAX_REPLICAS: u32 = 10_000;
/// The smallest memory limit a container can start under, in bytes.
pub const MIN_MEMORY: u64 = container_spec::limits::MEMORY_MINIMUM;
/// The most bytes the lists of one container may hold together; an entry of the log has to carry them.
const MAX_TEXT_LEN: usize = 256 << 10;
/// The most ports one service may publish.
const MAX_PORTS: usize = 256;
/// The most networks the tasks of one service may be on.
const MAX_NETWORKS: usize = 32;
/// The most further names of a service on one network.
const MAX_ALIASES: usize = 64;

/// The most levels of preferences for nodes.
const MAX_PREFERENCES: usize = 8;
/// The most bytes that options of containers may take.
const MAX_OPTIONS: usize = 1 << 20;

/// The most bytes of the JSON that a client of Docker's API sent.
const MAX_DOCKER_SPEC: usize = 1 << 20;

/// The most bytes of the name of a generic resource's unit.
const MAX_UNIT_LEN: usize = 256;
/// The most kinds of generic resources that one task takes.
const MAX_KINDS: usize = 64;

/// A field of a specification that breaks a rule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
#[error("{field}: {rule}")]
pub struct SpecError {
    /// The field, as in the interface: `container.limits.memory_bytes`.
    pub field: String,
    /// What it must be, and what it is.
    pub rule: String,
}

pub(super) fn broken(field: impl Into<String>, rule: impl Into<String>) -> SpecError {
    SpecError { field: field.into(), rule: rule.into() }
}

impl ServiceSpec {
    /// Checks every rule that needs nothing but the specification itself.
    pub fn validate(&self) -> Result<(), SpecError> {
        name(&self.name)?;
        if self.replicas > MAX_REPLICAS {
            return Err(broken("replicas", format!("must be at most {MAX_REPLICAS}, not {}", self.replicas)));
        }
        slots(self)?;
        if self.run_timeout_seconds.is_some() && self.schedule.is_none() {
            return Err(broken("run_timeout_seconds", "is for jobs with a schedule"));
        }
        super::steering::validate(self)?;
        labels("labels", self.labels.iter())?;
        ports(self)?;
        networks(self)?;
        container_spec::route::validate_all(&self.routes).map_err(|error| broken("routes", error.rule))?;
        placement(&self.placement)?;
        if self.options.encoded().is_some_and(|text| text.len() > MAX_OPTIONS) {
            let rule = format!("must be at most {} as the log holds them", Bytes(MAX_OPTIONS as u64));
            return Err(broken("options", rule));
        }
        if self.docker_spec.as_ref().is_some_and(|text| text.len() > MAX_DOCKER_SPEC) {
            return Err(broken("docker_spec", format!("must be at most {}", Bytes(MAX_DOCKER_SPEC as u64))));
        }
        container(&self.container)
    }
}

/// What only some modes have.
fn slots(spec: &ServiceSpec) -> Result<(), SpecError> {
    if spec.mode.is_global() && spec.replicas != 0 {
        let rule = format!("must be 0, not {}: the service has one task on every node", spec.replicas);
        return Err(broken("replicas", rule));
    }
    if !spec.mode.is_job() && spec.max_concurrent != 0 {
        return Err(broken("max_concurrent", "is for jobs: all tasks of this service run at the same time"));
    }
    if !spec.mode.is_job() && spec.schedule.is_some() {
        return Err(broken("schedule", "is for jobs: the tasks of this service run for ever"));
    }
    Ok(())
}

fn placement(placement: &Placement) -> Result<(), SpecError> {
    if placement.preferences.len() > MAX_PREFERENCES {
        let rule = format!("at most {MAX_PREFERENCES} are allowed, not {}", placement.preferences.len());
        return Err(broken("placement.preferences", rule));
    }
    let mut read = placement.preferences.iter().map(|text| preference(text));
    match read.find_map(Result::err) {
        Some(rule) => Err(broken("placement.preferences", rule)),
        None => Ok(()),
    }
}

fn name(name: &str) -> Result<(), SpecError> {
    let inner = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-' || b == b'_';
    if name.is_empty() {
        return Err(broken("name", "must not be empty"));
    }
    if name.len() > 63 || !name.bytes().all(inner) || name.trim_matches(['-', '_']) != name {
        let rule = "must be a DNS label: at most 63 characters of a-z, 0-9, \"-\" and \"_\", with a letter or \
                    digit at both ends";
        return Err(broken("name", rule));
    }
    Ok(())
}

pub(crate) fn labels<'a>(
    field: &str,
    labels: impl Iterator<Item = (&'a String, &'a String)>,
) -> Result<(), SpecError> {
    let mut bytes = 0;
    for (key, value) in labels {
        if key.is_empty() || key.contains('=') || key.contains('\0') || value.contains('\0') {
            return Err(broken(
                field,
                format!("{key:?} is not a label name: it must not be empty or contain \"=\""),
            ));
        }
        bytes += key.len() + value.len();
    }
    if bytes > MAX_TEXT_LEN {
        Err(broken(field, format!("must be at most {} together", Bytes(MAX_TEXT_LEN as u64))))
    } else {
        Ok(())
    }
}

fn ports(spec: &ServiceSpec) -> Result<(), SpecError> {
    if spec.ports.len() > MAX_PORTS {
        return Err(broken(
            "ports",
            format!("at most {MAX_PORTS} may be published, not {}", spec.ports.len()),
        ));
    }
    for (index, port) in spec.ports.iter().enumerate() {
        for (side, number) in [("published", port.published), ("target", port.target)] {
            if number == 0 {
                return Err(broken(format!("ports[{index}].{side}"), "must be 1 to 65535, not 0"));
            }
            if number.checked_add(port.count() - 1).is_none() {
                let rule = format!("{} ports from {number} on go beyond 65535", port.count());
                return Err(broken(format!("ports[{index}].count"), rule));
            }
        }
        if spec.ports[..index].iter().any(|other| other.overlaps(port)) {
            return Err(broken(format!("ports[{index}].published"), format!("{port} is published twice")));
        }
    }
    Ok(())
}

fn networks(spec: &ServiceSpec) -> Result<(), SpecError> {
    let is_reached = !spec.networks.is_empty() || !spec.ports.is_empty() || spec.route_to_tasks().is_some();
    if is_reached && !spec.options.joins_networks() {
        let rule = "with the network mode host or none a service has no networks, published ports or routes";
        return Err(broken("networks", rule));
    }
    if spec.networks.len() > MAX_NETWORKS {
        let rule = format!("at most {MAX_NETWORKS} are allowed, not {}", spec.networks.len());
        return Err(broken("networks", rule));
    }
    for (index, network) in spec.networks.iter().enumerate() {
        if network.network.is_empty() {
            return Err(broken(format!("networks[{index}].network"), "must not be empty"));
        }
        let is_name = |alias: &&String| alias.len() <= 253 && alias.split('.').all(is_host_label);
        if let Some(alias) = network.aliases.iter().find(|alias| !is_name(alias)) {
            let rule = format!("{alias:?} must be a host name: letters, digits, \"-\", \"_\" and \".\"");
            return Err(broken(format!("networks[{index}].aliases"), rule));
        }
        if network.addresses.len() > 2 {
            return Err(broken(
                format!("networks[{index}].addresses"),
                "at most one of each family is allowed",
            ));
        }
        if network.aliases.len() > MAX_ALIASES {
            let rule = format!("at most {MAX_ALIASES} are allowed, not {}", network.aliases.len());
            return Err(broken(format!("networks[{index}].aliases"), rule));
        }
    }
    Ok(())
}

/// One part of a host name. Names with "_" are not proper ones, and are in use.
fn is_host_label(label: &str) -> bool {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
    (1..=63).contains(&label.len()) && label.bytes().all(inner) && !label.starts_with('-')
}

fn container(container: &ContainerSpec) -> Result<(), SpecError> {
    image::check(&container.image).map_err(|rule| broken("container.image", rule))?;
    let lists = [
        ("container.entrypoint", &container.entrypoint),
        ("container.command", &container.command),
        ("container.env", &container.env),
        ("container.placement_constraints", &container.placement_constraints),
    ];
    let mut bytes = 0;
    for (field, list) in lists {
        for text in list {
            bytes += text.len();
            if text.contains('\0') {
                return Err(broken(field, "must not contain a zero byte"));
            }
        }
        if bytes > MAX_TEXT_LEN {
            return Err(broken(field, format!("is too long: at most {} in all", Bytes(MAX_TEXT_LEN as u64))));
        }
    }
    for variable in &container.env {
        if variable.split_once('=').is_none_or(|(name, _)| name.is_empty()) {
            return Err(broken("container.env", format!("{variable:?} must have the form NAME=value")));
        }
    }
    let hosts = [
        ("container.hostname", &container.hostname, 63),
        ("container.user", &container.user, 256),
        ("container.working_dir", &container.working_dir, 4096),
    ];
    for (field, text, most) in hosts {
        if text.len() > most || text.contains('\0') {
            return Err(broken(field, format!("must be at most {most} bytes without a zero byte")));
        }
    }
    if !container.working_dir.is_empty() && !container.working_dir.starts_with('/') {
        return Err(broken("container.working_dir", "must begin with \"/\""));
    }
    labels("container.labels", container.labels.iter())?;
    generic(&container.generic)?;
    container.logging.check().map_err(|rule| broken("container.logging", rule))?;
    file::check(&container.files)?;
    amounts(container)?;
    for text in &container.placement_constraints {
        Constraint::parse(text)
            .map_err(|error| broken("container.placement_constraints", error.to_string()))?;
    }
    Ok(())
}

/// Whether this names a kind of generic resource; its tasks find it in a variable's name.
#[must_use]
pub fn is_kind(kind: &str) -> bool {
    let inner = |b: u8| b.is_ascii_alphanumeric() || b"-_.".contains(&b);
    (1..=63).contains(&kind.len()) && kind.bytes().all(inner)
}

fn generic(wanted: &BTreeMap<String, u32>) -> Result<(), SpecError> {
    if wanted.len() > MAX_KINDS {
        let rule = format!("at most {MAX_KINDS} kinds are allowed, not {}", wanted.len());
        return Err(broken("container.generic_resources", rule));
    }
    for (key, count) in wanted {
        if let Some((_, unit)) = key.split_once('=')
            && (*count > 1 || !(1..=MAX_UNIT_LEN).contains(&unit.len()))
        {
            let rule = format!("a named unit is reserved once, and its name has 1 to {MAX_UNIT_LEN} bytes");
            return Err(broken("container.generic_resources", rule));
        }
    }
    if let Some(kind) = wanted.keys().map(|key| kind_of(key)).find(|kind| !is_kind(kind)) {
        let rule = format!("{kind:?} must be 1 to 63 letters, digits, \"-\", \"_\" and \".\"");
        return Err(broken("container.generic_resources", rule));
    }
    match wanted.iter().find(|(_, wanted)| **wanted == 0) {
        Some((kind, _)) => Err(broken("container.generic_resources", format!("{kind} must be at least 1"))),
        None => Ok(()),
    }
}

fn amounts(container: &ContainerSpec) -> Result<(), SpecError> {
    let limits = container.limits;
    let reservations = container.reservations;
    if limits.memory_bytes != 0 && limits.memory_bytes < MIN_MEMORY {
        let rule = format!(
            "must be at least {}, not {}: a container cannot start in less",
            Bytes(MIN_MEMORY),
            Bytes(limits.memory_bytes)
        );
        return Err(broken("container.limits.memory_bytes", rule));
    }
    for (field, reserved, limit) in [
        ("container.reservations.memory_bytes", reservations.memory_bytes, limits.memory_bytes),
        ("container.reservations.nano_cpus", reservations.nano_cpus, limits.nano_cpus),
    ] {
        if limit != 0 && reserved > limit {
            return Err(broken(
                field,
                format!("must not be more than the limit: {reserved} is over {limit}"),
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::PublishedPort;

    fn web() -> ServiceSpec {
        let container = ContainerSpec { image: "roadstead/hello".into(), ..ContainerSpec::default() };
        ServiceSpec { name: "web".into(), replicas: 3, container, ..ServiceSpec::default() }
    }

    fn refused(change: impl FnOnce(&mut ServiceSpec)) -> String {
        let mut spec = web();
        change(&mut spec);
        spec.validate().expect_err("the rule is broken").to_string()
    }

    #[test]
    fn a_plain_service_is_valid() {
        assert_eq!(web().validate(), Ok(()));
    }

    #[test]
    fn names_are_dns_labels() {
        for name in ["", "-a", "a-", "Web", "a.b", "_a", &"a".repeat(64)] {
            assert!(refused(|spec| spec.name = name.into()).starts_with("name: must"), "{name}");
        }
    }

    #[test]
    fn the_message_says_how_much_memory_a_container_needs() {
        let text = refused(|spec| spec.container.limits.memory_bytes = 1 << 20);
        assert_eq!(
            text,
            "container.limits.memory_bytes: must be at least 6 MiB, not 1 MiB: a container cannot start in less"
        );
    }

    #[test]
    fn numbers_have_bounds() {
        assert_eq!(refused(|spec| spec.replicas = 10_001), "replicas: must be at most 10000, not 10001");
        let port = |published| PublishedPort { published, target: 80, ..PublishedPort::default() };
        assert_eq!(
            refused(|spec| spec.ports = vec![port(0)]),
            "ports[0].published: must be 1 to 65535, not 0"
        );
        assert_eq!(
            refused(|spec| spec.ports = vec![port(1), port(1)]),
            "ports[1].published: 1/tcp is published twice"
        );
    }

    #[test]
    fn a_reservation_stays_within_the_limit() {
        let text = refused(|spec| {
            spec.container.limits.memory_bytes = 8 << 20;
            spec.container.reservations.memory_bytes = 9 << 20;
        });
        assert!(
            text.starts_with("container.reservations.memory_bytes: must not be more than the limit"),
            "{text}"
        );
    }

    #[test]
    fn variables_and_constraints_have_their_form() {
        assert_eq!(
            refused(|spec| spec.container.env = vec!["A".into()]),
            "container.env: \"A\" must have the form NAME=value"
        );
        assert!(
            refused(|spec| spec.container.placement_constraints = vec!["zone=a".into()])
                .starts_with("container.placement_constraints: ")
        );
    }
}
