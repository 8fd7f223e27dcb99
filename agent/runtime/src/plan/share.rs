//! The steps by which a container's process gets into the namespaces that its clone does not give it. Pure.
//!
//! The parent enters most joined namespaces for the time of the clone. Users and mounts the child joins itself. A namespace
//! belongs to the users who make it, so whoever joins users makes all of its others after that, but for process ids, which
//! only a clone can make: those belong to the host, and the child opens `/proc` for them before it gives up the host's rights.
//!
//! The other container's processes see the child from the moment of the clone. It hides before it joins anything: nobody
//! there can trace it or look at what it has open.

use std::path::PathBuf;

use super::step::{HostStep, InitStep, Joins};
use super::{Namespaces, Network, Slots};

/// Steps in the places the order demands.
#[derive(Debug, Default)]
pub(super) struct Share {
    /// In the parent, before the clone.
    pub(super) before: Vec<HostStep>,
    /// In the parent, after it: gives the child its ids.
    pub(super) map: Option<HostStep>,
    /// In the child, before it becomes root of its users.
    pub(super) join: Vec<InitStep>,
    /// In the child, after that.
    pub(super) new: Vec<InitStep>,
}

/// `early` are the steps that need the host's rights.
pub(super) fn plan(namespaces: &Namespaces, early: &[InitStep], slots: &mut Slots) -> Share {
    let joined = &namespaces.joined;
    let mut share = Share { map: namespaces.user.clone().map(HostStep::WriteIdMaps), ..Share::default() };
    let mut open = |path: &PathBuf| {
        let slot = slots.next();
        share.before.push(HostStep::OpenNamespace { slot, path: path.clone() });
        slot
    };
    let users = joined.user.as_ref().map(&mut open);
    let mounts = joined.mount.as_ref().map(&mut open);
    share.join.extend(joined.any().then_some(InitStep::Hide));
    if let Some(slot) = users {
        share.map = Some(HostStep::MapAs(slot));
        share.join.extend(early.iter().cloned());
        share.join.push(InitStep::Join { slot, kind: Joins::User });
        share.new.push(InitStep::NewNamespaces {
            mount: namespaces.mount && mounts.is_none(),
            ipc: namespaces.ipc && joined.ipc.is_none(),
            uts: namespaces.uts && joined.uts.is_none(),
            network: namespaces.network == Network::New,
        });
    }
    share.new.extend((namespaces.cgroup && joined.cgroup.is_none()).then_some(InitStep::NewCgroupNamespace));
    share.new.extend(match mounts {
        Some(slot) => Some(InitStep::Join { slot, kind: Joins::Mount }),
        None => namespaces.mount.then_some(InitStep::PrivateMounts),
    });
    share
}
