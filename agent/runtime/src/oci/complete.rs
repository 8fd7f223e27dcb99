//! What the OCI specification leaves to a runtime, filled in before a bundle is planned: the cgroup's path, the devices that
//! every container may open, and the id maps of a user namespace that is joined.

use std::path::{Component, Path};

use oci_spec::runtime::{
    Linux, LinuxDeviceType, LinuxIdMapping, LinuxIdMappingBuilder, LinuxNamespaceType, Spec,
};

use super::OciError;
use super::error::cannot;
use crate::defaults::device_rule as rule;
use crate::plan::PlanError;
use crate::plan::step::IdMap;
use crate::process::users;

/// What a container may open whatever the rules before say: the nodes every container has, terminals, and making
/// any node, which by itself opens nothing.
const ALLOWED: [(LinuxDeviceType, Option<i64>, Option<i64>, &str); 11] = [
    (LinuxDeviceType::C, None, None, "m"),
    (LinuxDeviceType::B, None, None, "m"),
    (LinuxDeviceType::C, Some(1), Some(3), "rwm"),
    (LinuxDeviceType::C, Some(1), Some(5), "rwm"),
    (LinuxDeviceType::C, Some(1), Some(7), "rwm"),
    (LinuxDeviceType::C, Some(1), Some(8), "rwm"),
    (LinuxDeviceType::C, Some(1), Some(9), "rwm"),
    (LinuxDeviceType::C, Some(5), Some(0), "rwm"),
    (LinuxDeviceType::C, Some(5), Some(1), "rwm"),
    (LinuxDeviceType::C, Some(5), Some(2), "rwm"),
    (LinuxDeviceType::C, Some(136), None, "rwm"),
];

/// The configuration as it is planned, and the path of its cgroup.
pub(super) fn complete(given: &Spec, id: &str) -> Result<(Spec, String), OciError> {
    let mut spec = given.clone();
    let linux = spec.linux_mut().get_or_insert_default();
    let resources = linux.resources_mut().get_or_insert_default();
    let asked = resources.devices_mut().take().unwrap_or_default();
    let allowed = ALLOWED.map(|(kind, major, minor, access)| rule(true, kind, major, minor, access));
    let nothing = rule(false, LinuxDeviceType::A, None, None, "rwm");
    resources.set_devices(Some([nothing].into_iter().chain(asked).chain(allowed).collect()));

    let users =
        linux.namespaces().iter().flatten().find(|namespace| namespace.typ() == LinuxNamespaceType::User);
    if let Some(path) = users.and_then(|users| users.path().clone()).filter(|path| path.is_absolute()) {
        let maps =
            users::maps_at(&path).map_err(cannot(format!("join the user namespace {}", path.display())))?;
        linux.set_uid_mappings(Some(mappings(&maps.uids))).set_gid_mappings(Some(mappings(&maps.gids)));
    }
    let cgroup = cgroup_path(linux, id)?;
    Ok((spec, cgroup))
}

fn mappings(runs: &[IdMap]) -> Vec<LinuxIdMapping> {
    let one = |run: &IdMap| {
        LinuxIdMappingBuilder::default()
            .container_id(run.container)
            .host_id(run.host)
            .size(run.size)
            .build()
            .ok()
    };
    runs.iter().filter_map(one).collect()
}

/// The cgroup's path: absolute ones count from each hierarchy's root, relative ones from this runtime's own
/// directory there, and without one the container's id is a relative one.
fn cgroup_path(linux: &Linux, id: &str) -> Result<String, PlanError> {
    let field = "linux.cgroupsPath";
    let given = linux.cgroups_path().as_deref().filter(|path| !path.as_os_str().is_empty());
    let path = given.unwrap_or(Path::new(id));
    let text = path.to_str().ok_or_else(|| PlanError::new(field, "is not text"))?;
    let plain = |part: Component<'_>| matches!(part, Component::Normal(_) | Component::RootDir);
    if text == "/" || text.contains(['\0', '\n']) || text.len() > 4000 || !path.components().all(plain) {
        return Err(PlanError::new(field, format!("{text:?} is not the path of a cgroup")));
    }
    let parts: Vec<&str> = text.split('/').filter(|part| !part.is_empty()).collect();
    let below = if path.is_absolute() { "" } else { "/agent-oci" };
    Ok(format!("{below}/{}", parts.join("/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relative_cgroup_path_lies_below_the_runtimes_own_directory() {
        let path = |given: Option<&str>| {
            let mut linux = Linux::default();
            linux.set_cgroups_path(given.map(Into::into));
            cgroup_path(&linux, "c1")
        };
        assert_eq!(path(Some("/pod/c1")).expect("a path"), "/pod/c1");
        assert_eq!(path(Some("pod/c1")).expect("a path"), "/agent-oci/pod/c1");
        assert_eq!(path(None).expect("a path"), "/agent-oci/c1");
        for bad in ["/", "/a/../b", "../a", "a\nb"] {
            assert!(path(Some(bad)).is_err(), "{bad:?}");
        }
    }
}
