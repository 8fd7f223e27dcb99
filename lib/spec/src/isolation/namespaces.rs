//! What a container shares with the host or with another container.

use serde::{Deserialize, Serialize};

use super::{Context, Isolation};
use crate::Invalid;

/// One choice per namespace; `Default` shares nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamespaceModes {
    /// Interfaces, addresses and ports.
    pub network: NetworkMode,
    /// Sees and counts the host's processes.
    pub pid_host: bool,
    /// Is among the processes of another container: id, unique beginning of it, or name; the id once it is made.
    pub pid_of: Option<String>,
    /// System V objects, message queues and `/dev/shm`.
    pub ipc: IpcMode,
    /// Has the host's name.
    pub uts_host: bool,
    /// Sees where it is in the host's cgroups.
    pub cgroup_host: bool,
    /// `Some(true)`: its users are the host's. `None`: unless privileged, they are its own.
    pub user_host: Option<bool>,
    /// Its users count as those of another container, wherever both meet: id, unique beginning of it, or name; the id
    /// once it is made.
    pub users_of: Option<String>,
}

/// Whose network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NetworkMode {
    /// Its own, on the host's bridge.
    #[default]
    Bridge,
    /// Its own, with nothing but a loopback interface.
    None,
    /// The host's.
    Host,
    /// That of another container: id, unique beginning of it, or name; the id once it is made.
    Container(String),
}

/// Whose objects between processes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IpcMode {
    /// Its own.
    #[default]
    Private,
    /// Its own, without `/dev/shm`.
    None,
    /// Its own, and other containers may join it.
    Shareable,
    /// The host's.
    Host,
    /// That of another container, which is shareable: as [`NetworkMode::Container`].
    Container(String),
}

/// The modes as they are written; empty is the default.
#[derive(Debug, Clone, Copy, Default)]
pub struct Modes<'a> {
    /// `--network`, unless that names a network.
    pub network: &'a str,
    /// `--pid`.
    pub pid: &'a str,
    /// `--ipc`.
    pub ipc: &'a str,
    /// `--uts`.
    pub uts: &'a str,
    /// `--cgroupns`.
    pub cgroup: &'a str,
    /// `--userns`.
    pub user: &'a str,
}

impl Modes<'_> {
    /// Reads them.
    pub fn parse(self) -> Result<NamespaceModes, Invalid> {
        const JOINABLE: &str = "private, host and container:NAME";
        let network = match self.network {
            "" | "bridge" | "default" => NetworkMode::Bridge,
            "none" => NetworkMode::None,
            "host" => NetworkMode::Host,
            other => NetworkMode::Container(
                joined(other)
                    .ok_or_else(|| unknown("network", other, "bridge, none, host and container:NAME"))?,
            ),
        };
        let ipc =
            match self.ipc {
                "" | "private" => IpcMode::Private,
                "none" => IpcMode::None,
                "shareable" => IpcMode::Shareable,
                "host" => IpcMode::Host,
                other => IpcMode::Container(joined(other).ok_or_else(|| {
                    unknown("ipc", other, "private, none, shareable, host and container:NAME")
                })?),
            };
        let is_host = |field, text: &str, known| match text {
            "" | "private" => Ok(false),
            "host" => Ok(true),
            other => Err(unknown(field, other, known)),
        };
        let pid_of = joined(self.pid);
        let users_of = joined(self.user);
        Ok(NamespaceModes {
            network,
            ipc,
            pid_host: pid_of.is_none() && is_host("pid", self.pid, JOINABLE)?,
            pid_of,
            uts_host: is_host("uts", self.uts, "host and private")?,
            cgroup_host: is_host("cgroupns", self.cgroup, "host and private")?,
            user_host: match self.user {
                "" => None,
                text => Some(users_of.is_none() && is_host("userns", text, JOINABLE)?),
            },
            users_of,
        })
    }
}

/// The container that is to be joined.
fn joined(text: &str) -> Option<String> {
    text.strip_prefix("container:").filter(|name| !name.is_empty()).map(str::to_owned)
}

fn unknown(field: &'static str, text: &str, known: &str) -> Invalid {
    let rule = match joined(text) {
        Some(_) => format!(
            "{text:?}: this namespace of another container cannot be joined, only network, pid, ipc and userns"
        ),
        None => format!("{text:?} is not one of {known}"),
    };
    Invalid::new(field, rule)
}

impl NamespaceModes {
    /// Whether the container has users of its own: a user namespace.
    pub fn own_users(&self, privileged: bool) -> bool {
        !self.user_host.unwrap_or(privileged)
    }

    /// The containers whose users it has too, because it joins their processes or objects.
    pub fn shares_with(&self) -> impl Iterator<Item = &String> {
        let objects = match &self.ipc {
            IpcMode::Container(other) => Some(other),
            _ => None,
        };
        self.pid_of.iter().chain(objects)
    }

    /// What is shared and reaches less far than one may think.
    pub(super) fn warnings(&self, own_users: bool) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.network == NetworkMode::Host && own_users {
            warnings.push(
                "from the container's own user namespace, ports below 1024 of the host's network cannot be opened; \
                 leave --userns private out if the program needs that"
                    .to_owned(),
            );
        }
        warnings
    }
}

/// Refuses modes that contradict each other or the rest of the container.
pub(super) fn validate(isolation: &Isolation, context: &Context<'_>) -> Result<(), Invalid> {
    let modes = &isolation.namespaces;
    let privileged = isolation.confinement.privileged;
    let bridged = modes.network == NetworkMode::Bridge;
    let joins = modes.shares_with().next().is_some();
    let has_shm = matches!(modes.ipc, IpcMode::Private | IpcMode::Shareable);
    let rules = [
        (
            privileged && modes.user_host == Some(false),
            "userns",
            "a privileged container needs the host's user namespace; leave out --userns or --privileged",
        ),
        (
            !bridged && (context.has_ports || isolation.publish_all),
            "publish",
            "ports cannot be published with --network host, none or container:NAME",
        ),
        (modes.pid_host && modes.pid_of.is_some(), "pid", "use host or container:NAME, not both"),
        (
            modes.users_of.is_some() && (!modes.own_users(privileged) || joins),
            "userns",
            "container:NAME cannot be combined with the host's user namespace, --pid container:NAME or --ipc container:NAME",
        ),
        (
            modes.uts_host && context.is_task,
            "uts",
            "a service's task has its own hostname and cannot share the host's",
        ),
        (
            modes.uts_host && (context.has_hostname || !isolation.names.domainname.is_empty()),
            "hostname",
            "with --uts host it would rename the host; leave out --hostname and --domainname",
        ),
        (
            !has_shm && isolation.resources.shm_bytes.is_some(),
            "shm-size",
            "with --ipc none, host or container:NAME the container has no /dev/shm of its own",
        ),
    ];
    match rules.into_iter().find(|(is_broken, ..)| *is_broken) {
        Some((_, field, rule)) => Err(Invalid::new(field, rule)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::isolation::tests::PLAIN;

    fn refused(modes: Modes<'_>, privileged: bool, context: &Context<'_>) -> &'static str {
        let mut isolation = Isolation { namespaces: modes.parse().unwrap(), ..Isolation::default() };
        isolation.confinement.privileged = privileged;
        isolation.validate(context).expect_err("a refusal").field
    }

    #[test]
    fn what_contradicts_itself_is_refused() {
        let d = Modes::default();
        assert_eq!(refused(Modes { user: "private", ..d }, true, &PLAIN), "userns");
        assert_eq!(
            refused(Modes { network: "host", ..d }, false, &Context { has_ports: true, ..PLAIN }),
            "publish"
        );
        assert_eq!(
            refused(Modes { uts: "host", ..d }, false, &Context { has_hostname: true, ..PLAIN }),
            "hostname"
        );
    }

    #[test]
    fn a_task_may_have_the_hosts_network_or_none() {
        for network in ["host", "none"] {
            let namespaces = Modes { network, ..Modes::default() }.parse().unwrap();
            let isolation = Isolation { namespaces, ..Isolation::default() };
            assert!(isolation.validate(&Context { is_task: true, ..PLAIN }).is_ok(), "{network}");
        }
    }

    #[test]
    fn modes_are_read_as_docker_writes_them() {
        let d = Modes::default();
        assert_eq!(d.parse(), Ok(NamespaceModes::default()));
        let read = Modes { pid: "container:a", ipc: "shareable", user: "container:b", cgroup: "host", ..d }
            .parse()
            .unwrap();
        assert_eq!(
            (read.pid_of.as_deref(), read.ipc, read.user_host),
            (Some("a"), IpcMode::Shareable, Some(false))
        );
        assert!(read.cgroup_host && !read.pid_host);
        assert!(Modes { uts: "container:a", ..d }.parse().unwrap_err().rule.contains("cannot be joined"));
        assert_eq!(Modes { pid: "container:", ..d }.parse().unwrap_err().field, "pid");
    }

    #[test]
    fn a_privileged_container_has_the_hosts_users_and_others_their_own() {
        let modes = NamespaceModes::default();
        assert!(modes.own_users(false) && !modes.own_users(true));
        assert!(!NamespaceModes { user_host: Some(true), ..modes }.own_users(false));
    }
}
