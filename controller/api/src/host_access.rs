//! What a service asks of the hosts beyond what any container has: their files, devices and namespaces, further rights.
//!
//! Whoever gets these for a container is root on the host, or close to it. So only administrators may ask for them, and
//! whom they have allowed it. The rule holds for the whole of what will run, not for what a change adds: who may change
//! the image of a privileged container has its privileges.
//!
//! Pure.

use std::collections::BTreeSet;

use container_spec::mount::{backing, cluster};
use controller_core::access::rule::{self, node_labels};
use controller_core::spec::Constraint;
use controller_core::{User, UserRole};
use proto::v1::{self, MountKind};

/// Capabilities that every container has anyway, or may have: they reach nothing outside of it.
const ORDINARY: [&str; 15] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
    "IPC_LOCK",
];

/// Everything of that kind in a specification, as it is allowed: `mount=/srv/data`, `privileged`.
pub(crate) fn asked(spec: &v1::ServiceSpec) -> BTreeSet<String> {
    let options = spec.options.clone().unwrap_or_default();
    let isolation = options.isolation.unwrap_or_default();
    let mut asked = BTreeSet::new();
    for mount in &options.mounts {
        asked.extend(of_mount(mount));
    }
    let confinement = isolation.confinement.unwrap_or_default();
    let capabilities = confinement.cap_add.iter().map(|name| name.trim_start_matches("CAP_").to_uppercase());
    let further = capabilities.filter(|name| !ORDINARY.contains(&name.as_str()));
    asked.extend(further.map(|name| format!("capability={name}")));
    let has_profile = confinement.seccomp_unconfined || !confinement.seccomp_profile.is_empty();
    for (has, name) in [
        (
            confinement.privileged
                || options.post_start.iter().chain(&options.pre_stop).any(|hook| hook.privileged),
            "privileged",
        ),
        (has_profile, "seccomp"),
        (confinement.system_paths_unconfined, "system-paths"),
    ] {
        asked.extend(has.then(|| name.to_owned()));
    }
    let namespaces = isolation.namespaces.unwrap_or_default();
    for (kind, mode) in [
        ("network", namespaces.network),
        ("pid", namespaces.pid),
        ("ipc", namespaces.ipc),
        ("uts", namespaces.uts),
        ("cgroup", namespaces.cgroup),
        ("user", namespaces.user),
    ] {
        let is_of_others = mode == "host" || mode.starts_with("container:");
        asked.extend(is_of_others.then(|| format!("{kind}={mode}")));
    }
    let devices = isolation.devices.unwrap_or_default();
    let paths = devices.devices.into_iter().map(|device| device.host);
    let all = paths.chain(devices.rules).chain(devices.names);
    asked.extend(all.map(|device| format!("device={device}")));
    let parent = isolation.resources.unwrap_or_default().cgroup_parent;
    asked.extend((!parent.is_empty()).then(|| format!("cgroup-parent={parent}")));
    asked.extend(spec.container.iter().flat_map(|container| &container.logging).flat_map(of_logging));
    asked
}

/// A collector gets whatever the container writes, from the host's root: on the host's sockets and network, and with its
/// cloud credentials.
fn of_logging(logging: &v1::Logging) -> Vec<String> {
    if ["", "local", "json-file", "none"].contains(&logging.driver.as_str()) {
        return Vec::new();
    }
    let mut asked = vec![format!("log-driver={}", logging.driver)];
    for (option, value) in logging.options.iter().filter(|(_, value)| !value.is_empty()) {
        asked.extend(match (option.rsplit('-').next(), value.split_once("://")) {
            (Some("address"), Some((scheme, path))) => {
                Some(format!("log-address={scheme}://{}", clean(path)))
            }
            (Some("address" | "url" | "endpoint"), _) => Some(format!("log-address={value}")),
            (Some("capath"), _) => Some(format!("mount={}", clean(value))),
            _ => None,
        });
    }
    asked
}

fn of_mount(mount: &v1::Mount) -> Option<String> {
    match mount.kind() {
        MountKind::Bind => Some(format!("mount={}", clean(&mount.source))),
        // A backup is written by the host's root, to its folders or from its network.
        MountKind::Volume if mount.driver == cluster::DRIVER => {
            let place = mount.driver_options.get("backup-to")?.trim();
            Some(if place.starts_with('/') {
                format!("mount={}", clean(place))
            } else {
                format!("backup={place}")
            })
        }
        MountKind::Volume if !["", "local"].contains(&mount.driver.as_str()) => {
            Some(format!("volume-driver={}", mount.driver))
        }
        // The driver mounts what its options say, any directory of the host among it.
        MountKind::Volume if !mount.driver_options.is_empty() => {
            Some(of_local_volume(|key| mount.driver_options.get(key)))
        }
        _ => None,
    }
}

/// The rule for a volume of the driver `local` with these options.
pub fn of_local_volume<'a>(option: impl Fn(&str) -> Option<&'a String>) -> String {
    format!("mount={}", clean(backing::source(option)))
}

/// `/srv/../etc//` as the kernel takes it.
fn clean(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop(),
            part => parts.push(part),
        }
    }
    if path.starts_with('/') { format!("/{}", parts.join("/")) } else { path.to_owned() }
}

/// The host access in a specification that this user is not allowed. Administrators are allowed all.
pub(crate) fn refused(spec: &v1::ServiceSpec, user: &User) -> Vec<String> {
    asked(spec)
        .into_iter()
        .filter(|one| user.role < UserRole::Admin && rule::find(user, one).is_none())
        .collect()
}

/// The constraint that a specification lacks to stay on a user's nodes; of several labels any one will do.
pub fn missing_constraint(spec: &v1::ServiceSpec, user: &User) -> Option<String> {
    let allowed: Vec<String> =
        node_labels(user).map(|(key, value)| format!("node.labels.{key}=={value}")).collect();
    let is_allowed = |text: &String| {
        Constraint::parse(text)
            .is_ok_and(|has| allowed.iter().any(|one| Constraint::parse(one).as_ref() == Ok(&has)))
    };
    let mut constraints = spec.container.iter().flat_map(|container| &container.placement_constraints);
    (!allowed.is_empty() && !constraints.any(is_allowed)).then(|| allowed.join(" or "))
}

#[cfg(test)]
mod tests {
    use controller_core::{Timestamp, UserId};
    use v1::{Confinement, Device, Devices, Isolation, Mount, NamespaceModes, TaskOptions};

    use super::*;

    fn spec(isolation: Isolation, mounts: Vec<Mount>) -> v1::ServiceSpec {
        let options = TaskOptions { mounts, isolation: Some(Box::new(isolation)), ..TaskOptions::default() };
        v1::ServiceSpec { options: Some(options), ..v1::ServiceSpec::default() }
    }

    fn user(role: UserRole, allowed: &[&str]) -> User {
        let id: UserId = "a".repeat(25).parse().unwrap();
        let allowed = allowed.iter().map(|rule| (*rule).to_owned()).collect();
        User { allowed, ..User::new(id, "dora", role, Timestamp::default()) }
    }

    fn bind(source: &str) -> Mount {
        Mount { kind: MountKind::Bind.into(), source: source.to_owned(), ..Mount::default() }
    }

    #[test]
    fn whatever_leads_out_of_a_container_is_named() {
        let confined = |confinement| Isolation { confinement: Some(confinement), ..Isolation::default() };
        let shared = |namespaces| Isolation { namespaces: Some(namespaces), ..Isolation::default() };
        let device = Device { host: "/dev/sda".into(), ..Device::default() };
        let devices =
            Devices { devices: vec![device], rules: vec!["b *:* rwm".into()], names: vec!["x/y=z".into()] };
        let driver_options = [("type", "none"), ("o", "bind"), ("device", "/etc")];
        let driver_options = driver_options.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let volume = Mount { kind: MountKind::Volume.into(), driver_options, ..Mount::default() };
        let of_driver = |driver: &str, place: &str| {
            let driver_options = [("backup-to".to_owned(), place.to_owned())].into();
            Mount { driver: driver.to_owned(), driver_options, ..Mount::default() }
        };
        let container = "container:db".to_owned();
        let table = [
            (spec(Isolation::default(), vec![bind("/srv/../etc/")]), "mount=/etc"),
            (
                spec(Isolation::default(), vec![bind("/run/roadstead/docker.sock")]),
                "mount=/run/roadstead/docker.sock",
            ),
            (spec(Isolation::default(), vec![volume]), "mount=/etc"),
            (spec(Isolation::default(), vec![of_driver("cluster", "/etc/x/..")]), "mount=/etc"),
            (spec(Isolation::default(), vec![of_driver("cluster", "s3:http://a/b")]), "backup=s3:http://a/b"),
            (spec(Isolation::default(), vec![of_driver("rclone", "")]), "volume-driver=rclone"),
            (spec(confined(Confinement { privileged: true, ..Default::default() }), vec![]), "privileged"),
            (
                spec(confined(Confinement { seccomp_unconfined: true, ..Default::default() }), vec![]),
                "seccomp",
            ),
            (
                spec(confined(Confinement { seccomp_profile: "{}".into(), ..Default::default() }), vec![]),
                "seccomp",
            ),
            (
                spec(confined(Confinement { system_paths_unconfined: true, ..Default::default() }), vec![]),
                "system-paths",
            ),
            (
                spec(
                    confined(Confinement {
                        cap_add: vec!["cap_sys_admin".to_uppercase()],
                        ..Default::default()
                    }),
                    vec![],
                ),
                "capability=SYS_ADMIN",
            ),
            (
                spec(confined(Confinement { cap_add: vec!["ALL".into()], ..Default::default() }), vec![]),
                "capability=ALL",
            ),
            (
                spec(shared(NamespaceModes { network: "host".into(), ..Default::default() }), vec![]),
                "network=host",
            ),
            (spec(shared(NamespaceModes { pid: "host".into(), ..Default::default() }), vec![]), "pid=host"),
            (spec(shared(NamespaceModes { ipc: "host".into(), ..Default::default() }), vec![]), "ipc=host"),
            (spec(shared(NamespaceModes { user: "host".into(), ..Default::default() }), vec![]), "user=host"),
            (
                spec(shared(NamespaceModes { pid: container, ..Default::default() }), vec![]),
                "pid=container:db",
            ),
        ];
        for (spec, expected) in table {
            assert_eq!(asked(&spec).into_iter().collect::<Vec<_>>(), [expected]);
            assert_eq!(refused(&spec, &user(UserRole::Operator, &[])), [expected]);
            assert_eq!(refused(&spec, &user(UserRole::Operator, &[expected])), Vec::<String>::new());
            assert_eq!(refused(&spec, &user(UserRole::Admin, &[])), Vec::<String>::new());
        }
        let devices = spec(Isolation { devices: Some(devices), ..Isolation::default() }, vec![]);
        assert_eq!(asked(&devices).len(), 3);
    }

    #[test]
    fn an_overlay_volume_can_reach_any_folder() {
        let driver_options = [("type", "overlay"), ("o", "lowerdir=/etc:/root"), ("device", "/srv")];
        let driver_options = driver_options.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let volume = Mount { kind: MountKind::Volume.into(), driver_options, ..Mount::default() };
        let operator = user(UserRole::Operator, &["mount=/srv"]);
        assert_eq!(refused(&spec(Isolation::default(), vec![volume]), &operator), ["mount=/"]);
    }

    #[test]
    fn a_collector_needs_rules_for_its_driver_and_for_what_its_options_name() {
        for (driver, option, value, rules) in [
            ("json-file", "tag", "x", ""),
            ("journald", "tag", "x", "log-driver=journald"),
            (
                "syslog",
                "syslog-address",
                "unix:///logs/../a.sock",
                "log-address=unix:///a.sock log-driver=syslog",
            ),
            ("fluentd", "fluentd-address", "logs:1", "log-address=logs:1 log-driver=fluentd"),
            ("awslogs", "awslogs-endpoint", "http://a.test", "log-address=http://a.test log-driver=awslogs"),
            ("splunk", "splunk-url", "http://a.test", "log-address=http://a.test log-driver=splunk"),
            ("splunk", "splunk-capath", "/ca.pem", "log-driver=splunk mount=/ca.pem"),
        ] {
            let logging =
                v1::Logging { driver: driver.into(), options: [(option.into(), value.into())].into() };
            let container = Some(v1::ContainerSpec { logging: Some(logging), ..Default::default() });
            let wanted = v1::ServiceSpec { container, ..Default::default() };
            assert_eq!(refused(&wanted, &user(UserRole::Operator, &[])).join(" "), rules);
        }
    }

    #[test]
    fn what_stays_in_the_container_is_nobodys_business() {
        let confinement = Confinement {
            cap_add: vec!["NET_RAW".into()],
            cap_drop: vec!["ALL".into()],
            ..Default::default()
        };
        let namespaces =
            NamespaceModes { network: "none".into(), ipc: "private".into(), ..Default::default() };
        let isolation = Isolation {
            confinement: Some(confinement),
            namespaces: Some(namespaces),
            ..Isolation::default()
        };
        let volume = Mount { kind: MountKind::Volume.into(), source: "data".into(), ..Mount::default() };
        let tmpfs = Mount { kind: MountKind::Tmpfs.into(), ..Mount::default() };
        assert_eq!(asked(&spec(isolation, vec![volume, tmpfs])), BTreeSet::new());
        assert_eq!(asked(&v1::ServiceSpec::default()), BTreeSet::new());
    }

    #[test]
    fn a_rule_allows_a_directory_with_what_is_below_it_and_nothing_beside_it() {
        let of = |rule: &str, source: &str| {
            refused(&spec(Isolation::default(), vec![bind(source)]), &user(UserRole::Operator, &[rule]))
                .is_empty()
        };
        assert!(of("mount=/srv", "/srv") && of("mount=/srv/", "/srv/a/b") && of("mount=/srv/a*", "/srv/abc"));
        assert!(
            !of("mount=/srv", "/srv2") && !of("mount=/srv", "/srv/../etc") && !of("mount=/srv/a", "/srv")
        );
        assert!(of("mount=/", "/etc") && !of("privileged", "/srv") && !of("", "/srv"));
    }

    #[test]
    fn node_labels_ask_for_a_constraint_that_selects_one_of_them() {
        let missing = |role, rules: &[&str], constraint: &str| {
            let container =
                v1::ContainerSpec { placement_constraints: vec![constraint.into()], ..Default::default() };
            let spec = v1::ServiceSpec { container: Some(container), ..Default::default() };
            missing_constraint(&spec, &user(role, rules))
        };
        let rules = ["node-label=zone=dmz", "privileged", "node-label=team=web"];
        for constraint in ["node.labels.zone==dmz", "node.labels.team == web"] {
            assert_eq!(missing(UserRole::Operator, &rules, constraint), None);
        }
        for constraint in ["node.labels.zone!=dmz", "node.labels.zone==db", "engine.labels.zone==dmz", ""] {
            let missing = missing(UserRole::Operator, &rules, constraint);
            assert_eq!(missing.as_deref(), Some("node.labels.zone==dmz or node.labels.team==web"));
        }
        assert!(missing(UserRole::Operator, &["node-label=zone"], "node.labels.zone==").is_some());
        assert_eq!(missing(UserRole::Operator, &["privileged"], ""), None);
        assert_eq!(missing(UserRole::Admin, &rules, ""), None);
    }
}
