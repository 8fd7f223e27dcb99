//! Capabilities, privileges, system calls and hidden paths.

use std::collections::HashSet;
use std::path::Path;

use agent_runtime::capabilities::CapSet;
use agent_runtime::container::SeccompPolicy;
use agent_runtime::defaults;
use container_spec::isolation::capability_name;
use oci_spec::runtime::{Capability, LinuxCapabilities, LinuxDeviceCgroup, LinuxDeviceType, Spec};

use super::{Confinement, Seccomp, seccomp};
use crate::EngineError;

/// What `ALL` means: every capability there is in a user namespace of the container's own; with the host's users
/// those that this host gives out, as in Docker.
pub(crate) fn all(own_users: bool) -> HashSet<Capability> {
    let known = CapSet::ALL.to_string();
    let known = known.split(',').filter_map(|name| name.parse().ok());
    match own_users {
        true => known.collect(),
        false => {
            let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
            let line = status.lines().find_map(|line| line.strip_prefix("CapBnd:"));
            let bits = line.and_then(|bits| u64::from_str_radix(bits.trim(), 16).ok()).unwrap_or(0);
            let had = CapSet(bits);
            known.filter(|capability| had.contains(CapSet::from_oci([capability]))).collect()
        }
    }
}

/// Refuses a seccomp profile that cannot be applied.
pub(super) fn check(confinement: &Confinement, own_users: bool) -> Result<(), EngineError> {
    if let Seccomp::Profile(profile) = &confinement.seccomp {
        seccomp::resolve(profile, &capabilities(confinement, own_users))?;
    }
    Ok(())
}

/// What the container has: defaults, less what is dropped, and what is added, as in Docker.
fn capabilities(confinement: &Confinement, own_users: bool) -> HashSet<Capability> {
    let names = |list: &[String]| -> HashSet<Capability> {
        list.iter().filter_map(|name| capability_name(name).parse().ok()).collect()
    };
    let says_all = |list: &[String]| list.iter().any(|name| capability_name(name) == "ALL");
    if confinement.privileged {
        return all(own_users);
    }
    let added = names(&confinement.cap_add);
    let dropped = names(&confinement.cap_drop);
    let base = match (says_all(&confinement.cap_add), says_all(&confinement.cap_drop)) {
        (true, _) => all(own_users),
        (false, true) => return added,
        (false, false) => defaults::CAPABILITIES.into_iter().collect(),
    };
    let kept: HashSet<Capability> = base.difference(&dropped).copied().collect();
    match says_all(&confinement.cap_add) {
        true => kept,
        false => kept.union(&added).copied().collect(),
    }
}

pub(super) fn apply(
    confinement: &Confinement,
    oci: &mut Spec,
    own_users: bool,
) -> Result<SeccompPolicy, EngineError> {
    let set = capabilities(confinement, own_users);
    if let Some(process) = oci.process_mut() {
        let mut capabilities = LinuxCapabilities::default();
        capabilities
            .set_bounding(Some(set.clone()))
            .set_permitted(Some(set.clone()))
            .set_effective(Some(set.clone()))
            .set_inheritable(None)
            .set_ambient(None);
        process
            .set_capabilities(Some(capabilities))
            .set_no_new_privileges(Some(confinement.no_new_privileges()));
    }
    if (confinement.system_paths_unconfined || confinement.privileged)
        && let Some(linux) = oci.linux_mut()
    {
        linux.set_masked_paths(None).set_readonly_paths(None);
    }
    if confinement.privileged {
        open_everything(oci);
    }
    match &confinement.seccomp {
        Seccomp::Default if confinement.privileged => Ok(SeccompPolicy::Unconfined),
        Seccomp::Default => Ok(SeccompPolicy::Default),
        Seccomp::Unconfined => Ok(SeccompPolicy::Unconfined),
        Seccomp::Profile(profile) => {
            let resolved = seccomp::resolve(profile, &set)?;
            if let Some(linux) = oci.linux_mut() {
                linux.set_seccomp(Some(resolved));
            }
            Ok(SeccompPolicy::Default)
        }
    }
}

/// Writable kernel filesystems, and every device may be opened.
fn open_everything(oci: &mut Spec) {
    for mount in oci.mounts_mut().iter_mut().flatten() {
        if [Path::new("/sys"), Path::new("/sys/fs/cgroup")].contains(&mount.destination().as_path())
            && let Some(options) = mount.options_mut()
        {
            options.retain(|option| option != "ro");
        }
    }
    if let Some(resources) = oci.linux_mut().as_mut().and_then(|linux| linux.resources_mut().as_mut()) {
        let mut rule = LinuxDeviceCgroup::default();
        rule.set_allow(true).set_typ(Some(LinuxDeviceType::A)).set_access(Some("rwm".to_owned()));
        resources.set_devices(Some(vec![rule]));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn confined(add: &[&str], drop: &[&str]) -> HashSet<Capability> {
        let names = |list: &[&str]| list.iter().map(|name| (*name).to_owned()).collect();
        let confinement =
            Confinement { cap_add: names(add), cap_drop: names(drop), ..Confinement::default() };
        capabilities(&confinement, true)
    }

    #[test]
    fn sets_are_made_as_in_docker() {
        let default: HashSet<_> = defaults::CAPABILITIES.into_iter().collect();
        assert_eq!(confined(&[], &[]), default);
        assert_eq!(confined(&["ALL"], &[]).len(), 41);
        assert_eq!(confined(&["all"], &["cap_chown"]).len(), 40);
        assert_eq!(confined(&["CAP_SYS_ADMIN"], &["ALL"]), HashSet::from([Capability::SysAdmin]));
        assert_eq!(confined(&["ALL"], &["ALL"]).len(), 41);
        assert_eq!(confined(&["net_admin"], &["NET_RAW"]).len(), 14);
        // What is both added and dropped is had: adding comes last.
        assert!(confined(&["CHOWN"], &["CHOWN"]).contains(&Capability::Chown));
    }

    #[test]
    fn every_capability_that_is_accepted_can_be_given() {
        assert_eq!(confined(&container_spec::isolation::CAPABILITIES, &["ALL"]), all(true));
    }

    #[test]
    fn privileged_confines_nothing_and_inherits_nothing() {
        let mut oci = defaults::spec(None);
        let confinement = Confinement { privileged: true, ..Confinement::default() };
        assert_eq!(apply(&confinement, &mut oci, false).expect("applied"), SeccompPolicy::Unconfined);
        let process = oci.process().clone().expect("a process");
        let capabilities = process.capabilities().clone().expect("capabilities");
        assert_eq!(capabilities.bounding().as_ref(), Some(&all(false)));
        assert!(capabilities.inheritable().is_none() && capabilities.ambient().is_none());
        assert_eq!(process.no_new_privileges(), Some(false));
        let linux = oci.linux().clone().expect("linux");
        assert!(linux.masked_paths().is_none() && linux.readonly_paths().is_none());
        let ro = |at: &str| {
            let mounts = oci.mounts().as_deref().unwrap_or_default();
            let mount = mounts.iter().find(|mount| mount.destination() == Path::new(at)).expect("a mount");
            mount.options().iter().flatten().any(|option| option == "ro")
        };
        assert!(!ro("/sys") && !ro("/sys/fs/cgroup"));
    }
}
