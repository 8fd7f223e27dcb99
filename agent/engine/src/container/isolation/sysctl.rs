//! Kernel settings of the namespaces that a container has for itself.

use std::collections::{BTreeMap, HashMap};

use oci_spec::runtime::Spec;

use super::{NamespaceModes, NetworkMode};

/// Adds them; the defaults for networks only stay where the network is the container's own.
pub(super) fn apply(sysctls: &BTreeMap<String, String>, modes: &NamespaceModes, oci: &mut Spec) {
    let Some(linux) = oci.linux_mut() else { return };
    let mut all: HashMap<String, String> = linux.sysctl().clone().unwrap_or_default();
    if !matches!(modes.network, NetworkMode::Bridge | NetworkMode::None) {
        all.retain(|name, _| !name.starts_with("net."));
    }
    all.extend(sysctls.iter().map(|(name, value)| (name.clone(), value.clone())));
    linux.set_sysctl(Some(all));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_network_is_not_set_up() {
        let mut oci = agent_runtime::defaults::spec(None);
        let modes = NamespaceModes { network: NetworkMode::Host, ..NamespaceModes::default() };
        apply(&BTreeMap::new(), &modes, &mut oci);
        let left = oci.linux().as_ref().and_then(|linux| linux.sysctl().clone()).unwrap_or_default();
        assert!(left.is_empty(), "{left:?}");
    }
}
