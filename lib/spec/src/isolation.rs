//! How a container is confined and what it gets of the host, beyond the limits that services have too. All of it
//! comes from whoever asks for the container: nothing here can be made from an image's configuration, and no
//! conversion from one may be written.
//!
//! One file per subject, each with plain data, its notation and `validate`. The engine checks what depends on the host.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::Limits;
use crate::port::Protocol;
use crate::{Invalid, signal};

mod confinement;
pub mod cpuset;
mod devices;
mod names;
mod namespaces;
mod resources;
mod sysctl;
mod ulimit;

pub use confinement::{CAPABILITIES, Confinement, Seccomp, SecurityOption, capability_name};
pub use devices::{Device, DeviceKind, DeviceRule, Devices};
pub use names::Names;
pub use namespaces::{IpcMode, Modes, NamespaceModes, NetworkMode};
pub use resources::{DeviceValue, REAL_TIME_PERIOD, Resources};
pub use ulimit::Ulimit;

/// Most entries in one list: a request is no place for a database.
const MAX_ENTRIES: usize = 256;

/// What a caller may ask for; `Default` is the default confinement.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Isolation {
    /// Further groups of the program: names of the image, or numbers.
    pub groups: Vec<String>,
    /// Names, addresses and name servers it finds.
    pub names: Names,
    /// Free text by key, kept and shown. Confines nothing.
    pub annotations: BTreeMap<String, String>,
    /// Name or number of the signal that asks it to end; empty: the image's, else TERM.
    pub stop_signal: String,
    /// Process 1 is one that reaps and forwards signals, with the program as its child.
    pub init: bool,
    /// Ports it serves, beside those its image names.
    pub expose: Vec<(u16, Protocol)>,
    /// Publishes every port it or its image names on a free port of the host.
    pub publish_all: bool,
    /// What it may use.
    pub resources: Resources,
    /// How far its processes are trusted.
    pub confinement: Confinement,
    /// What it shares.
    pub namespaces: NamespaceModes,
    /// The host's devices it gets.
    pub devices: Devices,
    /// Kernel settings of its own namespaces, by dotted name.
    pub sysctls: BTreeMap<String, String>,
}

/// The rest of a container, as far as the rules of its isolation depend on it.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    /// Its limits.
    pub limits: &'a Limits,
    /// It is given a hostname.
    pub has_hostname: bool,
    /// It publishes ports.
    pub has_ports: bool,
    /// It is a task of a service.
    pub is_task: bool,
}

impl Isolation {
    /// Refuses what is wrong on every host, by the option's name.
    pub fn validate(&self, context: &Context<'_>) -> Result<(), Invalid> {
        bounded("group-add", self.groups.len())?;
        bounded("annotation", self.annotations.len())?;
        bounded("expose", self.expose.len())?;
        if self.expose.iter().any(|(port, _)| *port == 0) {
            return Err(Invalid::new("expose", "0 is not a port from 1 to 65535"));
        }
        let no_text =
            |(key, value): (&String, &String)| key.is_empty() || key.contains('\0') || value.contains('\0');
        if self.annotations.iter().any(no_text) {
            return Err(Invalid::new(
                "annotation",
                "a key must not be empty, and keys and values must not contain a NUL byte",
            ));
        }
        if !self.stop_signal.is_empty() && signal::parse(&self.stop_signal).is_none() {
            let rule = format!(
                "{:?} is not a signal; expected a name such as SIGTERM, or a number from 1 to 64",
                self.stop_signal
            );
            return Err(Invalid::new("stop-signal", rule));
        }
        self.names.validate()?;
        self.resources.validate(context.limits)?;
        self.confinement.validate()?;
        namespaces::validate(self, context)?;
        self.devices.validate()?;
        sysctl::validate(&self.sysctls, &self.namespaces)
    }

    /// Fills in what follows from the other choices and from how this host is set up. It is kept, so that a container
    /// stays as it was made.
    pub fn settle(&mut self, no_new_privileges: bool) {
        if self.confinement.privileged {
            return;
        }
        if !no_new_privileges {
            self.confinement.no_new_privileges.get_or_insert(false);
        }
        // Over the host's network only its own users have rights, down to the opening of a port below 1024; and who is
        // to serve in the place of a program of the host is trusted like one.
        if self.namespaces.network == NetworkMode::Host && self.namespaces.shares_with().next().is_none() {
            self.namespaces.user_host.get_or_insert(true);
        }
    }

    /// Whether its network belongs to its own users, so that their rights over networks mean something there. Making
    /// such a one takes longer: it is for those that ask for such rights.
    pub fn owns_network(&self) -> bool {
        self.own_users()
            && self.namespaces.network == NetworkMode::Bridge
            && self.namespaces.shares_with().next().is_none()
            && self.confinement.asks_for_networks()
    }

    /// Allows setuid programs, file capabilities and raw sockets, as under Compose, unless the options say otherwise. It
    /// works on every kernel, so it leaves out raw sockets where [`Self::sets_hidden_sysctl`].
    pub fn grant_compose_defaults(&mut self) {
        if !self.sets_hidden_sysctl() {
            self.grant_raw_sockets();
        }
        self.confinement.no_new_privileges.get_or_insert(false);
    }

    /// Makes `NET_RAW` take effect, unless it is dropped. Every container has it, but only one that asks for it gets a
    /// network on which it counts.
    pub fn grant_raw_sockets(&mut self) {
        let needs_own_network =
            self.own_users() && self.namespaces.network == NetworkMode::Bridge && !self.owns_network();
        let mut dropped = self.confinement.cap_drop.iter().map(|name| capability_name(name));
        if needs_own_network && !dropped.any(|name| name == "ALL" || name == "NET_RAW") {
            self.confinement.cap_add.push("NET_RAW".to_owned());
        }
    }

    /// Whether it sets a sysctl, such as `net.core.somaxconn`, that older kernels hide from a container that
    /// [owns its network](Self::owns_network).
    pub fn sets_hidden_sysctl(&self) -> bool {
        self.sysctls.keys().any(|name| name.starts_with("net.") && !name.starts_with("net.ipv"))
    }

    /// Whether it has users of its own, a user namespace.
    pub fn own_users(&self) -> bool {
        self.namespaces.own_users(self.confinement.privileged)
    }

    /// What was asked for and has less effect than one may think, a sentence each.
    pub fn warnings(&self) -> Vec<String> {
        let mut settled = self.clone();
        settled.settle(true);
        let own_users = settled.own_users();
        let rules_network = settled.owns_network() || settled.namespaces.network == NetworkMode::None;
        let mut warnings = settled.confinement.warnings(own_users, rules_network);
        warnings.extend(settled.namespaces.warnings(own_users));
        warnings
    }
}

fn bounded(field: &'static str, count: usize) -> Result<(), Invalid> {
    if count > MAX_ENTRIES {
        return Err(Invalid::new(field, format!("given {count} times, the maximum is {MAX_ENTRIES}")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A container with nothing else.
    pub(super) const PLAIN: Context<'static> = Context {
        limits: &Limits { nano_cpus: None, memory_bytes: None, pids: None },
        has_hostname: false,
        has_ports: false,
        is_task: false,
    };

    fn refused(isolation: &Isolation) -> String {
        isolation.validate(&PLAIN).expect_err("a refusal").to_string()
    }

    #[test]
    fn the_default_is_accepted() {
        Isolation::default().validate(&PLAIN).expect("nothing was asked for");
    }

    #[test]
    fn what_is_not_said_follows_from_the_rest_and_from_the_host() {
        let settled = |change: &dyn Fn(&mut Isolation), no_new_privileges| {
            let mut isolation = Isolation::default();
            change(&mut isolation);
            isolation.settle(no_new_privileges);
            (isolation.own_users(), isolation.confinement.no_new_privileges)
        };
        assert_eq!(settled(&|_| {}, true), (true, None));
        assert_eq!(settled(&|_| {}, false), (true, Some(false)));
        assert_eq!(settled(&|one| one.confinement.no_new_privileges = Some(true), false), (true, Some(true)));
        assert_eq!(settled(&|one| one.namespaces.network = NetworkMode::Host, true), (false, None));
        let private = |one: &mut Isolation| {
            one.namespaces.network = NetworkMode::Host;
            one.namespaces.user_host = Some(false);
        };
        assert_eq!(settled(&private, true), (true, None));
    }

    #[test]
    fn rights_over_networks_come_with_a_network_to_have_them_over() {
        let owns = |capability: &str, network: NetworkMode, user_host| {
            let mut isolation = Isolation::default();
            isolation.confinement.cap_add = vec![capability.to_owned()];
            isolation.namespaces = NamespaceModes { network, user_host, ..NamespaceModes::default() };
            (isolation.owns_network(), isolation.warnings().len())
        };
        for capability in ["NET_RAW", "cap_net_admin", "ALL"] {
            assert_eq!(owns(capability, NetworkMode::Bridge, None), (true, 0), "{capability}");
        }
        assert_eq!(owns("CHOWN", NetworkMode::Bridge, None), (false, 0));
        assert_eq!(owns("NET_ADMIN", NetworkMode::Host, None), (false, 0), "the host's users have them");
        assert_eq!(owns("NET_RAW", NetworkMode::Container("x".into()), None), (false, 1));
        assert_eq!(owns("NET_RAW", NetworkMode::Host, Some(false)), (false, 2));
    }

    #[test]
    fn an_unknown_stop_signal_is_refused_by_name() {
        let text = refused(&Isolation { stop_signal: "SIGNOPE".to_owned(), ..Isolation::default() });
        assert!(text.contains("stop-signal") && text.contains("SIGNOPE"), "{text}");
    }

    #[test]
    fn lists_have_an_end() {
        let groups = vec!["1".to_owned(); MAX_ENTRIES + 1];
        assert!(refused(&Isolation { groups, ..Isolation::default() }).contains("group-add"));
    }

    #[test]
    fn the_stored_form_stays_readable() {
        let stored = r#"{"expose":[[53,"udp"]],"names":{"hosts":[["db","::1"]]},
            "resources":{"ulimits":[{"name":"core","soft":0,"hard":-1}],"device_read_bps":[{"path":"/dev/a","value":1}]},
            "confinement":{"seccomp":{"profile":"{}"}},"namespaces":{"network":{"container":"a"},"ipc":"shareable"},
            "devices":{"devices":[{"host":"/dev/a","container":"","access":"r"}]}}"#;
        let read: Isolation = serde_json::from_str(stored).expect("it parses");
        assert_eq!((read.expose[0], read.resources.ulimits[0].hard), ((53, Protocol::Udp), -1));
        assert_eq!(read.confinement.seccomp, Seccomp::Profile("{}".into()));
        assert_eq!(read.namespaces.network, NetworkMode::Container("a".into()));
        assert_eq!((read.namespaces.ipc, read.devices.devices.len()), (IpcMode::Shareable, 1));
    }

    #[test]
    fn a_record_without_it_is_readable() {
        assert_eq!(serde_json::from_str::<Isolation>("{}").expect("it parses"), Isolation::default());
    }

    #[test]
    fn explicit_options_win_over_the_defaults_of_compose() {
        let mut isolation = Isolation::default();
        isolation.grant_compose_defaults();
        assert!(isolation.owns_network() && !isolation.confinement.no_new_privileges());
        for dropped in ["ALL", "cap_net_raw"] {
            let mut isolation = Isolation::default();
            isolation.confinement.cap_drop.push(dropped.to_owned());
            isolation.confinement.no_new_privileges = Some(true);
            let asked = isolation.clone();
            isolation.grant_compose_defaults();
            assert_eq!(isolation, asked);
        }
        for (sysctl, owns_network) in [("net.core.somaxconn", false), ("net.ipv4.ip_forward", true)] {
            let sysctls = [(sysctl.to_owned(), "1".to_owned())].into();
            let mut isolation = Isolation { sysctls, ..Isolation::default() };
            isolation.grant_compose_defaults();
            assert_eq!(isolation.owns_network(), owns_network, "{sysctl}");
        }
    }
}
