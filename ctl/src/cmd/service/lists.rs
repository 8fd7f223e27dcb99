//! The flags that add to the lists of a service and take from them: `--mount` of `create`, `--mount-add` and
//! `--mount-rm` of `update`, and their like.

use proto::v1::{ContainerSpec, Isolation, Mount, ServiceSpec, TaskOptions, Ulimit};

use super::spec;
use crate::cmd::container::options::{devices, mounts, notation};

/// The same flags for `create` and, with another ending, for `update`.
macro_rules! lists {
    ($(#[$about:meta])* $name:ident, $ending:literal) => {
        $(#[$about])*
        #[derive(Debug, Clone, Default, clap::Args)]
        #[command(next_help_heading = "Lists")]
        pub(super) struct $name {
            /// Add a mount: type=bind|volume|tmpfs|image,source=...,target=...[,readonly]...
            #[arg(id = concat!("mount", $ending), long = concat!("mount", $ending), value_name = "MOUNT", value_parser = mounts::mount)]
            mount: Vec<Mount>,
            /// Add an entry to /etc/hosts: NAME:ADDRESS; the address host-gateway stands for the node
            #[arg(id = concat!("host", $ending), long = concat!("host", $ending), value_name = "HOST", value_parser = notation::extra_host)]
            host: Vec<String>,
            /// Use this DNS server instead of the node's
            #[arg(id = concat!("dns", $ending), long = concat!("dns", $ending), value_name = "ADDRESS")]
            dns: Vec<std::net::IpAddr>,
            /// Use this DNS search domain instead of the node's; "." for none
            #[arg(id = concat!("dns-search", $ending), long = concat!("dns-search", $ending), value_name = "DOMAIN")]
            dns_search: Vec<String>,
            /// Add a DNS resolver option to /etc/resolv.conf
            #[arg(id = concat!("dns-option", $ending), long = concat!("dns-option", $ending), value_name = "OPTION")]
            dns_option: Vec<String>,
            /// Add a supplementary group: a GID, or a group name defined in the image
            #[arg(id = concat!("group", $ending), long = concat!("group", $ending), value_name = "GROUP")]
            group: Vec<String>,
            /// Set a namespaced kernel parameter (sysctl): NAME=VALUE
            #[arg(id = concat!("sysctl", $ending), long = concat!("sysctl", $ending), value_name = "NAME=VALUE", value_parser = spec::label)]
            sysctl: Vec<(String, String)>,
            /// Set a ulimit: NAME=SOFT[:HARD]
            #[arg(id = concat!("ulimit", $ending), long = concat!("ulimit", $ending), value_name = "LIMIT", value_parser = notation::ulimit)]
            ulimit: Vec<Ulimit>,
            /// Add a device of the node: PATH[:PATH IN THE CONTAINER][:rwm], or a CDI device:
            /// VENDOR/CLASS=NAME
            #[arg(id = concat!("device", $ending), long = concat!("device", $ending), value_name = "DEVICE")]
            device: Vec<String>,
            /// Set a label on each container: KEY=VALUE
            #[arg(id = concat!("container-label", $ending), long = concat!("container-label", $ending), value_name = "LABEL", value_parser = spec::label)]
            container_label: Vec<(String, String)>,
            /// Add a placement constraint, such as node.hostname==n1 or node.labels.zone!=a
            #[arg(id = concat!("constraint", $ending), long = concat!("constraint", $ending), value_name = "EXPRESSION")]
            constraint: Vec<String>,
            /// Add a placement preference that spreads tasks over the values of a label, such as
            /// spread=node.labels.zone
            #[arg(id = concat!("placement-pref", $ending), long = concat!("placement-pref", $ending), value_name = "PREFERENCE")]
            placement_pref: Vec<String>,
            /// Reserve units of a generic resource advertised by nodes, for each task: KIND=NUMBER
            #[arg(id = concat!("generic-resource", $ending), long = concat!("generic-resource", $ending), value_name = "KIND=NUMBER", value_parser = spec::units)]
            generic_resource: Vec<(String, u32)>,
        }

        impl $name {
            /// Adds what was named; of two with the same name the new one stays.
            pub(super) fn add(&self, spec: &mut ServiceSpec) {
                let (mut options, mut isolation) = parts(spec);
                replace(&mut options.mounts, &self.mount, |mount| mount.target.clone());
                replace(&mut isolation.extra_hosts, &self.host, |host| host.clone());
                let dns: Vec<String> = self.dns.iter().map(ToString::to_string).collect();
                replace(&mut isolation.dns, &dns, String::clone);
                replace(&mut isolation.dns_search, &self.dns_search, String::clone);
                replace(&mut isolation.dns_options, &self.dns_option, String::clone);
                replace(&mut isolation.groups, &self.group, String::clone);
                isolation.sysctls.extend(self.sysctl.iter().cloned());
                if !self.ulimit.is_empty() {
                    let limits = &mut isolation.resources.get_or_insert_default().ulimits;
                    replace(limits, &self.ulimit, |limit| limit.name.clone());
                }
                for device in &self.device {
                    devices::add(isolation.devices.get_or_insert_default(), device);
                }
                put(spec, options, isolation);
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
    };
}

lists!(
    /// What `create` begins with.
    Lists,
    ""
);
lists!(
    /// What `update` adds.
    Added,
    "-add"
);

/// What `update` takes away, by name.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Lists")]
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
    /// Remove a device, by its path on the node or its CDI name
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
    pub(super) fn take(&self, spec: &mut ServiceSpec) {
        let (mut options, mut isolation) = parts(spec);
        options.mounts.retain(|mount| !self.mount_rm.contains(&mount.target));
        let of_host = |host: &String| host.split(':').next().unwrap_or_default().to_owned();
        let hosts = &mut isolation.extra_hosts;
        hosts.retain(|host| !self.host_rm.contains(host) && !self.host_rm.contains(&of_host(host)));
        isolation.dns.retain(|server| !self.dns_rm.contains(server));
        isolation.dns_search.retain(|domain| !self.dns_search_rm.contains(domain));
        isolation.dns_options.retain(|option| !self.dns_option_rm.contains(option));
        isolation.groups.retain(|group| !self.group_rm.contains(group));
        isolation.sysctls.retain(|name, _| !self.sysctl_rm.contains(name));
        if let Some(resources) = &mut isolation.resources {
            resources.ulimits.retain(|limit| !self.ulimit_rm.contains(&limit.name));
        }
        if let Some(devices) = &mut isolation.devices {
            devices.devices.retain(|device| !self.device_rm.contains(&device.host));
            devices.names.retain(|name| !self.device_rm.contains(name));
        }
        put(spec, options, isolation);
        let ContainerSpec { labels, placement_constraints, generic_resources, .. } =
            spec.container.get_or_insert_default();
        generic_resources.retain(|kind, _| !self.generic_resource_rm.contains(kind));
        labels.retain(|key, _| !self.container_label_rm.contains(key));
        placement_constraints.retain(|text| !self.constraint_rm.contains(text));
        if let Some(placement) = &mut spec.placement {
            placement.preferences.retain(|text| !self.placement_pref_rm.contains(text));
        }
    }
}

fn parts(spec: &mut ServiceSpec) -> (TaskOptions, Isolation) {
    let mut options = spec.options.take().unwrap_or_default();
    let isolation = *options.isolation.take().unwrap_or_default();
    (options, isolation)
}

/// Puts them back; what says nothing is left out, so that it compares equal with what never said anything.
fn put(spec: &mut ServiceSpec, mut options: TaskOptions, mut isolation: Isolation) {
    isolation.resources = isolation.resources.take().filter(|resources| *resources != Default::default());
    isolation.devices = isolation.devices.take().filter(|devices| *devices != Default::default());
    options.isolation = (isolation != Isolation::default()).then(|| Box::new(isolation));
    spec.options = (options != TaskOptions::default()).then_some(options);
}

fn replace<T: Clone>(list: &mut Vec<T>, new: &[T], name: impl Fn(&T) -> String) {
    let names: Vec<String> = new.iter().map(&name).collect();
    list.retain(|known| !names.contains(&name(known)));
    list.extend_from_slice(new);
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Create {
        #[command(flatten)]
        lists: Lists,
    }

    #[derive(Parser)]
    struct Update {
        #[command(flatten)]
        added: Added,
        #[command(flatten)]
        removed: Removed,
    }

    #[test]
    fn what_was_added_can_be_taken_away() {
        let line = "create --mount type=volume,source=a,target=/a --host db:10.0.0.1 --dns 1.1.1.1 --group g \
                    --sysctl net.ipv4.ip_forward=1 --ulimit nofile=5 --device /dev/null --container-label k=v \
                    --constraint node.id==x --placement-pref spread=node.labels.zone --generic-resource gpu=2";
        let mut spec = ServiceSpec::default();
        Create::parse_from(line.split_whitespace()).lists.add(&mut spec);
        let line = "update --mount-add type=volume,source=b,target=/a --host-rm db --dns-rm 1.1.1.1 --group-rm g \
                    --sysctl-rm net.ipv4.ip_forward --ulimit-rm nofile --device-rm /dev/null \
                    --container-label-rm k --constraint-rm node.id==x --placement-pref-rm spread=node.labels.zone \
                    --generic-resource-rm gpu";
        let update = Update::parse_from(line.split_whitespace());
        update.removed.take(&mut spec);
        update.added.add(&mut spec);
        let options = spec.options.take().unwrap();
        assert_eq!((options.mounts.len(), options.mounts[0].source.as_str()), (1, "b"));
        assert_eq!(options.isolation, None);
        let container = spec.container.unwrap();
        assert!(container.generic_resources.is_empty());
        assert!(container.labels.is_empty() && container.placement_constraints.is_empty());
        assert!(spec.placement.unwrap().preferences.is_empty());
    }
}
