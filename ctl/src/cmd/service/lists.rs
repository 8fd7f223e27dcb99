//! The flags that add to the lists of a service and take from them: `--mount` of `create`, `--mount-add` and
//! `--mount-rm` of `update`, and their like.

use clap::Arg;
use container_spec::isolation::Names;
use proto::v1::{ContainerSpec, ServiceSpec};

use super::container::change_options;
use super::spec;
use crate::cmd::container::options::shared::replace;
use crate::error::CommandError;

/// The flags that add to a list, as they are declared, as `service create` calls them, and as `service update` does.
const NAMES: [[&str; 3]; 13] = [
    ["add-host", "host", "host-add"],
    ["constraint", "constraint", "constraint-add"],
    ["container-label", "container-label", "container-label-add"],
    ["device", "device", "device-add"],
    ["dns", "dns", "dns-add"],
    ["dns-option", "dns-option", "dns-option-add"],
    ["dns-search", "dns-search", "dns-search-add"],
    ["generic-resource", "generic-resource", "generic-resource-add"],
    ["group-add", "group", "group-add"],
    ["mount", "mount", "mount-add"],
    ["placement-pref", "placement-pref", "placement-pref-add"],
    ["sysctl", "sysctl", "sysctl-add"],
    ["ulimit", "ulimit", "ulimit-add"],
];

/// Limits as `run` calls them, and as Swarm does.
const LIMITS: [[&str; 2]; 3] =
    [["cpus", "limit-cpu"], ["memory", "limit-memory"], ["pids-limit", "limit-pids"]];

/// Flags of `service update` that are not in [`NAMES`], and what `service create` calls them.
const ADDITIONS: [[&str; 2]; 7] = [
    ["config-add", "config"],
    ["env-add", "env"],
    ["label-add", "label"],
    ["network-add", "network"],
    ["publish-add", "publish"],
    ["route-add", "route"],
    ["secret-add", "secret"],
];

/// Gives a flag the name that it has in `docker service create`.
pub(super) fn name_for_create(flag: Arg) -> Arg {
    rename(with_service_alias(flag), |[_, create, _]| create)
}

/// Gives a flag the name that it has in `docker service update`; its name in `service create` works too.
pub(super) fn name_for_update(flag: Arg) -> Arg {
    let flag = rename(with_service_alias(alias_from(&ADDITIONS, flag)), |[_, _, update]| update);
    match flag.get_long() {
        Some("env-add") => flag.visible_short_alias('e'),
        Some("label-add") => flag.visible_short_alias('l'),
        Some("publish-add") => flag.visible_short_alias('p'),
        Some("group-add") => flag.alias("group"),
        Some("host-add") => flag.alias("host"),
        _ => flag,
    }
}

/// Adds the alias that a flag has for services but not for `run`.
fn with_service_alias(flag: Arg) -> Arg {
    if flag.get_long() == Some("cap-add") { flag.alias("cap") } else { alias_from(&LIMITS, flag) }
}

/// Adds a visible alias if `table` has one for the flag's name.
fn alias_from(table: &[[&'static str; 2]], flag: Arg) -> Arg {
    match table.iter().find(|[name, _]| flag.get_long() == Some(*name)) {
        Some([_, alias]) => flag.visible_alias(*alias),
        None => flag,
    }
}

/// Renames a flag of [`NAMES`]; its declared name remains as an alias.
fn rename(flag: Arg, choose: fn([&'static str; 3]) -> &'static str) -> Arg {
    match NAMES.into_iter().find(|names| flag.get_long() == Some(names[0])) {
        Some(names) if choose(names) != names[0] => flag.long(choose(names)).alias(names[0]),
        _ => flag,
    }
}

/// The lists that only services have.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Placement")]
pub(super) struct Added {
    /// Set a label on each container: KEY=VALUE
    #[arg(long, value_name = "LABEL", value_parser = spec::label, help_heading = "Process")]
    container_label: Vec<(String, String)>,
    /// Add a placement constraint, such as node.hostname==n1 or node.labels.zone!=a
    #[arg(long, value_name = "EXPRESSION")]
    constraint: Vec<String>,
    /// Add a placement preference that spreads tasks over the values of a label, such as
    /// spread=node.labels.zone
    #[arg(long, value_name = "PREFERENCE")]
    placement_pref: Vec<String>,
    /// Reserve units of a generic resource advertised by nodes, for each task: KIND=NUMBER
    #[arg(long, value_name = "KIND=NUMBER", value_parser = spec::units)]
    generic_resource: Vec<(String, u32)>,
}

impl Added {
    /// Adds what was named; of two with the same name the new one stays.
    pub(super) fn add(&self, spec: &mut ServiceSpec) {
        let container = spec.container.get_or_insert_default();
        container.labels.extend(self.container_label.iter().cloned());
        container.generic_resources.extend(self.generic_resource.iter().cloned());
        replace(&mut container.placement_constraints, &self.constraint, String::clone);
        if !self.placement_pref.is_empty() {
            let preferences = &mut spec.placement.get_or_insert_default().preferences;
            replace(preferences, &self.placement_pref, String::clone);
        }
    }
}

/// What `update` takes away, by name.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Removing")]
pub(super) struct Removed {
    /// Remove the mount at this target path
    #[arg(long, value_name = "TARGET")]
    mount_rm: Vec<String>,
    /// Remove an entry from /etc/hosts: NAME or NAME:ADDRESS
    #[arg(long, value_name = "HOST")]
    host_rm: Vec<String>,
    /// Remove a DNS server
    #[arg(long, value_name = "ADDRESS")]
    dns_rm: Vec<String>,
    /// Remove a DNS search domain
    #[arg(long, value_name = "DOMAIN")]
    dns_search_rm: Vec<String>,
    /// Remove a DNS resolver option
    #[arg(long, value_name = "OPTION")]
    dns_option_rm: Vec<String>,
    /// Remove a supplementary group
    #[arg(long, value_name = "GROUP")]
    group_rm: Vec<String>,
    /// Remove a kernel parameter (sysctl) setting
    #[arg(long, value_name = "NAME")]
    sysctl_rm: Vec<String>,
    /// Remove a ulimit
    #[arg(long, value_name = "NAME")]
    ulimit_rm: Vec<String>,
    /// Remove a device, by its path on the node, its CDI name or its cgroup rule
    #[arg(long, value_name = "DEVICE")]
    device_rm: Vec<String>,
    /// Remove a container label
    #[arg(long, value_name = "KEY")]
    container_label_rm: Vec<String>,
    /// Remove a placement constraint, written exactly as it was added
    #[arg(long, value_name = "EXPRESSION")]
    constraint_rm: Vec<String>,
    /// Remove a placement preference, written exactly as it was added
    #[arg(long, value_name = "PREFERENCE")]
    placement_pref_rm: Vec<String>,
    /// Remove the reservation of a generic resource
    #[arg(long, value_name = "KIND")]
    generic_resource_rm: Vec<String>,
}

impl Removed {
    /// Takes away what was named; what is not there needs no taking away.
    pub(super) fn take(&self, spec: &mut ServiceSpec) -> Result<(), CommandError> {
        change_options(spec, |_, options| {
            options.mounts.retain(|mount| !self.mount_rm.contains(&mount.target));
            let isolation = &mut options.isolation;
            let names = &mut isolation.names;
            names.hosts.retain(|host| {
                !self
                    .host_rm
                    .iter()
                    .any(|text| *text == host.0 || Names::parse_host(text).as_ref() == Ok(host))
            });
            names.dns.retain(|server| !self.dns_rm.iter().any(|text| text.parse() == Ok(*server)));
            names.dns_search.retain(|domain| !self.dns_search_rm.contains(domain));
            names.dns_options.retain(|option| !self.dns_option_rm.contains(option));
            isolation.groups.retain(|group| !self.group_rm.contains(group));
            isolation.sysctls.retain(|name, _| !self.sysctl_rm.contains(name));
            isolation.resources.ulimits.retain(|limit| !self.ulimit_rm.contains(&limit.name));
            isolation.devices.devices.retain(|device| !self.device_rm.contains(&device.host));
            isolation.devices.names.retain(|name| !self.device_rm.contains(name));
            isolation.devices.rules.retain(|rule| !self.device_rm.contains(rule));
            Ok(())
        })?;
        let ContainerSpec { labels, placement_constraints, generic_resources, .. } =
            spec.container.get_or_insert_default();
        generic_resources.retain(|kind, _| !self.generic_resource_rm.contains(kind));
        labels.retain(|key, _| !self.container_label_rm.contains(key));
        placement_constraints.retain(|text| !self.constraint_rm.contains(text));
        if let Some(placement) = &mut spec.placement {
            placement.preferences.retain(|text| !self.placement_pref_rm.contains(text));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cmd::service::update::Changes;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        changes: Changes,
    }

    #[test]
    fn what_was_added_can_be_taken_away() {
        let line = "update --mount type=volume,source=a,target=/a --host-add db:10.0.0.1 --dns 1.1.1.1 --group-add g \
                    --sysctl net.ipv4.ip_forward=1 --ulimit nofile=5 --device /dev/null --container-label k=v \
                    --constraint node.id==x --placement-pref spread=node.labels.zone --generic-resource gpu=2";
        let mut spec = ServiceSpec::default();
        Line::parse_from(line.split_whitespace()).changes.make(&mut spec).unwrap();
        let line = "update --mount-add type=volume,source=b,target=/a --host-rm db --dns-rm 1.1.1.1 --group-rm g \
                    --sysctl-rm net.ipv4.ip_forward --ulimit-rm nofile --device-rm /dev/null \
                    --container-label-rm k --constraint-rm node.id==x --placement-pref-rm spread=node.labels.zone \
                    --generic-resource-rm gpu";
        Line::parse_from(line.split_whitespace()).changes.make(&mut spec).unwrap();
        let options = spec.options.take().unwrap();
        assert_eq!((options.mounts.len(), options.mounts[0].source.as_str()), (1, "b"));
        assert_eq!(options.isolation, None);
        let container = spec.container.unwrap();
        assert!(container.generic_resources.is_empty());
        assert!(container.labels.is_empty() && container.placement_constraints.is_empty());
        assert!(spec.placement.unwrap().preferences.is_empty());
    }
}
