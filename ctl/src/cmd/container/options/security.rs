//! How a container is confined.

use container_spec::isolation::{Confinement, Isolation, Seccomp, SecurityOption};

use super::shared::set;
use crate::cmd::service::spec;
use crate::error::{CommandError, Kind};

/// Confinement.
#[derive(Debug, Clone, Default, clap::Args)]
#[command(next_help_heading = "Security")]
pub(super) struct Security {
    /// Add a Linux capability, or ALL
    #[arg(long, value_name = "CAPABILITY")]
    cap_add: Vec<String>,
    /// Drop a Linux capability, or ALL
    #[arg(long, value_name = "CAPABILITY")]
    cap_drop: Vec<String>,
    /// Turn off isolation: all capabilities and devices, the host's user namespace, no seccomp filter
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL", hide_possible_values = true)]
    privileged: Option<bool>,
    /// Set a security option: no-new-privileges=false, seccomp=unconfined, seccomp=FILE or
    /// systempaths=unconfined
    #[arg(long, value_name = "OPTION")]
    security_opt: Vec<String>,
    /// Set a namespaced kernel parameter (sysctl): NAME=VALUE
    #[arg(long, value_name = "NAME=VALUE", value_parser = spec::label)]
    sysctl: Vec<(String, String)>,
}

impl Security {
    pub(super) fn change(&self, isolation: &mut Isolation) -> Result<(), CommandError> {
        isolation.sysctls.extend(self.sysctl.iter().cloned());
        let confinement = &mut isolation.confinement;
        set(&mut confinement.privileged, self.privileged.as_ref());
        // What is added is no longer dropped, and the other way round.
        let is_kept = |name: &String| !self.cap_add.contains(name) && !self.cap_drop.contains(name);
        confinement.cap_add.retain(is_kept);
        confinement.cap_drop.retain(is_kept);
        confinement.cap_add.extend_from_slice(&self.cap_add);
        confinement.cap_drop.extend_from_slice(&self.cap_drop);
        let mut given = Confinement::default();
        for option in &self.security_opt {
            read(option, &mut given).map_err(|reason| {
                CommandError::new(Kind::Usage, format!("--security-opt {option}: {reason}"))
            })?;
        }
        confinement.no_new_privileges = given.no_new_privileges.or(confinement.no_new_privileges);
        confinement.system_paths_unconfined |= given.system_paths_unconfined;
        if given.seccomp != Seccomp::Default {
            confinement.seccomp = given.seccomp;
        }
        Ok(())
    }
}

/// One option, with `=` or, as older scripts have it, `:`.
fn read(option: &str, confinement: &mut Confinement) -> Result<(), String> {
    match (option.parse()?, &confinement.seccomp) {
        (SecurityOption::SeccompUnconfined, Seccomp::Profile(_))
        | (SecurityOption::SeccompProfile(_), Seccomp::Unconfined) => {
            return Err("give seccomp=unconfined or a seccomp profile, not both".to_owned());
        }
        (SecurityOption::NoNewPrivileges(is_set), _) => confinement.no_new_privileges = Some(is_set),
        (SecurityOption::SeccompUnconfined, _) => confinement.seccomp = Seccomp::Unconfined,
        (SecurityOption::SeccompProfile(file), _) => confinement.seccomp = Seccomp::Profile(profile(&file)?),
        (SecurityOption::SystemPathsUnconfined, _) => confinement.system_paths_unconfined = true,
        (SecurityOption::NoChange, _) => {}
    }
    Ok(())
}

/// The profile in a file, in one line.
fn profile(file: &str) -> Result<String, String> {
    const MAX_PROFILE_BYTES: u64 = 4 << 20;
    let text = ctl_client::input::read(file, MAX_PROFILE_BYTES)
        .map_err(|error| format!("cannot read {file}: {error}"))?;
    let value: serde_json::Value =
        serde_json::from_slice(&text).map_err(|error| format!("{file} is not valid JSON: {error}"))?;
    Ok(value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn confined(option: &str) -> Result<Confinement, String> {
        let mut confinement = Confinement::default();
        read(option, &mut confinement).map(|()| confinement)
    }

    #[test]
    fn options_are_read_in_both_spellings() {
        for (option, expected) in [
            ("no-new-privileges", true),
            ("no-new-privileges:true", true),
            ("no-new-privileges=false", false),
        ] {
            assert_eq!(confined(option).map(|c| c.no_new_privileges), Ok(Some(expected)), "{option}");
        }
        assert_eq!(confined("seccomp:unconfined").map(|c| c.seccomp), Ok(Seccomp::Unconfined));
        assert_eq!(confined("systempaths=unconfined").map(|c| c.system_paths_unconfined), Ok(true));
        assert_eq!(confined("apparmor=unconfined"), Ok(Confinement::default()));
    }

    #[test]
    fn what_is_not_applied_is_refused() {
        for option in [
            "apparmor=docker-default",
            "label=type:x",
            "seccomp=",
            "seccomp=/no/such",
            "nope",
            "systempaths=x",
            "no-new-privileges=maybe",
        ] {
            assert!(confined(option).is_err(), "{option}");
        }
    }

    #[test]
    fn a_profile_is_sent_without_its_blanks() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "{\n  \"defaultAction\": \"SCMP_ACT_ALLOW\"\n}\n").unwrap();
        let option = format!("seccomp={}", file.path().display());
        assert_eq!(
            confined(&option).unwrap().seccomp,
            Seccomp::Profile("{\"defaultAction\":\"SCMP_ACT_ALLOW\"}".into())
        );
    }
}
