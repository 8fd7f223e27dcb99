//! Capabilities, privileges, system calls and hidden paths.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::bounded;
use crate::{Invalid, ParseError};

/// How far the container's processes are trusted; `Default` is least.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Confinement {
    /// Capabilities beside the default ones: names with or without `CAP_`, or `ALL`.
    pub cap_add: Vec<String>,
    /// Capabilities taken away: names, or `ALL`.
    pub cap_drop: Vec<String>,
    /// Everything: all capabilities and devices, no filter, nothing hidden or read-only, the host's users.
    pub privileged: bool,
    /// Programs cannot gain privileges by executing others; `None`: unless privileged.
    pub no_new_privileges: Option<bool>,
    /// Which system calls are allowed.
    pub seccomp: Seccomp,
    /// Nothing below `/proc` and `/sys` is hidden or read-only.
    pub system_paths_unconfined: bool,
}

/// Which system calls are allowed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Seccomp {
    /// Docker's default list for the container's capabilities; all when it is privileged.
    #[default]
    Default,
    /// All.
    Unconfined,
    /// Those of a profile in Docker's JSON form.
    Profile(String),
}

/// One `--security-opt`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SecurityOption {
    /// `no-new-privileges[=BOOL]`.
    NoNewPrivileges(bool),
    /// `seccomp=unconfined`.
    SeccompUnconfined,
    /// `seccomp=PROFILE`: a file on a command line, the profile itself in Docker's API.
    SeccompProfile(String),
    /// `systempaths=unconfined`.
    SystemPathsUnconfined,
    /// Asks for what holds anyway: the default seccomp profile, no AppArmor, no SELinux.
    NoChange,
}

impl FromStr for SecurityOption {
    type Err = ParseError;

    /// With `=` or, as older scripts have it, `:`.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let rule = match text.split_once(['=', ':']).unwrap_or((text, "")) {
            ("no-new-privileges", "" | "true") => return Ok(Self::NoNewPrivileges(true)),
            ("no-new-privileges", "false") => return Ok(Self::NoNewPrivileges(false)),
            ("seccomp", "unconfined") => return Ok(Self::SeccompUnconfined),
            ("seccomp", "default" | "builtin") | ("apparmor", "unconfined") | ("label", "disable") => {
                return Ok(Self::NoChange);
            }
            ("seccomp", "") => "expected unconfined, default or a file with a profile",
            ("seccomp", profile) => return Ok(Self::SeccompProfile(profile.to_owned())),
            ("systempaths", "unconfined") => return Ok(Self::SystemPathsUnconfined),
            ("apparmor", _) => "AppArmor profiles are not applied; only apparmor=unconfined is accepted",
            ("label", _) => "SELinux labels are not applied; only label=disable is accepted",
            _ => {
                "expected no-new-privileges[=false], seccomp=unconfined, seccomp=FILE or systempaths=unconfined"
            }
        };
        Err(rule.into())
    }
}

/// The capabilities of Linux, without `CAP_`.
pub const CAPABILITIES: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// Capabilities over things that belong to the host's user namespace, which a private one does not reach.
const OF_THE_HOST: [&str; 16] = [
    "AUDIT_CONTROL",
    "AUDIT_READ",
    "BLOCK_SUSPEND",
    "BPF",
    "IPC_LOCK",
    "LINUX_IMMUTABLE",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "PERFMON",
    "SYSLOG",
    "SYS_BOOT",
    "SYS_MODULE",
    "SYS_NICE",
    "SYS_RAWIO",
    "SYS_RESOURCE",
    "SYS_TIME",
];

/// A capability's name in capitals and without `CAP_`.
pub fn capability_name(name: &str) -> String {
    let upper = name.to_ascii_uppercase();
    upper.strip_prefix("CAP_").unwrap_or(&upper).to_owned()
}

impl Confinement {
    pub(super) fn validate(&self) -> Result<(), Invalid> {
        let is_known = |name: &str| name == "ALL" || CAPABILITIES.contains(&name);
        for (field, names) in [("cap-add", &self.cap_add), ("cap-drop", &self.cap_drop)] {
            bounded(field, names.len())?;
            if let Some(name) = names.iter().find(|name| !is_known(&capability_name(name))) {
                let rule = format!(
                    "unknown capability {name:?}; use ALL or a name from capabilities(7), such as NET_ADMIN"
                );
                return Err(Invalid::new(field, rule));
            }
        }
        Ok(())
    }

    /// Whether programs are kept from gaining privileges.
    pub fn no_new_privileges(&self) -> bool {
        self.no_new_privileges.unwrap_or(!self.privileged)
    }

    /// Whether it is to have rights over its network.
    pub(super) fn asks_for_networks(&self) -> bool {
        self.cap_add
            .iter()
            .any(|name| matches!(capability_name(name).as_str(), "ALL" | "NET_ADMIN" | "NET_RAW"))
    }

    /// What was asked for and reaches less far than one may think. The network may be one that its users have rights over.
    pub(super) fn warnings(&self, own_users: bool, rules_network: bool) -> Vec<String> {
        let is_weak = |name: &String| match name.as_str() {
            "NET_ADMIN" | "NET_RAW" => !rules_network,
            name => OF_THE_HOST.contains(&name),
        };
        let weak: Vec<String> = self
            .cap_add
            .iter()
            .map(|name| capability_name(name))
            .filter(|name| own_users && is_weak(name))
            .collect();
        if weak.is_empty() {
            return Vec::new();
        }
        vec![format!(
            "{} reaches nothing of the host's, its network included, from the container's own user namespace; \
             add --userns host if the program needs that",
            weak.join(", ")
        )]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_capability_is_refused() {
        let confinement = Confinement { cap_drop: vec!["NOPE".into()], ..Confinement::default() };
        assert!(confinement.validate().unwrap_err().to_string().contains("NOPE"));
    }

    #[test]
    fn what_a_private_user_namespace_takes_away_is_said() {
        let confinement = Confinement { cap_add: vec!["CAP_NET_ADMIN".into()], ..Confinement::default() };
        assert!(confinement.warnings(true, false)[0].contains("NET_ADMIN"));
        assert!(confinement.warnings(true, true).is_empty() && confinement.warnings(false, false).is_empty());
    }
}
