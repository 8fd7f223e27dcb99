//! Volumes that must be on one node, because a task mounts them together, directly or through a third volume.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::ids::NodeId;
use crate::object::Service;
use crate::state::State;
use crate::volume;

/// Tasks of one service that mount the same data.
#[derive(Clone, Debug)]
pub struct User<'a> {
    /// Their service.
    pub service: &'a Arc<Service>,
    /// The first of their slots.
    pub slot: u32,
    /// How many they are.
    pub tasks: u32,
}

/// Data of one node that belongs together.
#[derive(Clone, Debug)]
pub struct Group<'a> {
    /// Where it is.
    pub node: NodeId,
    /// Names of volumes, and paths of the host.
    pub names: Vec<String>,
    /// Who mounts it.
    pub users: Vec<User<'a>>,
}

/// All groups of a cluster. A cluster volume that nobody mounts is a group by itself.
#[derive(Debug, Default)]
pub struct Groups<'a> {
    groups: Vec<Group<'a>>,
}

type Key = (NodeId, String);

fn users<'a>(state: &'a State, service: &'a Arc<Service>) -> impl Iterator<Item = User<'a>> {
    let spec = &service.spec;
    let has_anonymous = state.slot_locations(&spec.name, 1).next().is_some();
    let differ = has_anonymous || spec.options.mounts.iter().any(|mount| mount.source.contains("{{"));
    let slots = match spec.mode.is_global()
        || !has_anonymous && spec.options.mounts.is_empty() && spec.affinity.group.is_empty()
    {
        true => 0,
        false if differ => spec.replicas.max(1),
        false => 1,
    };
    let tasks = if differ { spec.replicas.min(1) } else { spec.replicas };
    (1..=slots).map(move |slot| User { service, slot, tasks })
}

impl<'a> Groups<'a> {
    /// Looks at all services.
    #[must_use]
    pub fn of(state: &'a State) -> Self {
        let mut mounted: Vec<(User<'a>, Vec<Key>)> = Vec::new();
        let mut users_of: BTreeMap<Key, Vec<usize>> = BTreeMap::new();
        for user in state.services().flat_map(|service| users(state, service)) {
            let records = volume::pinning(state, user.service, &user.service.template, user.slot);
            let on_one = records.iter().filter(|record| record.nodes.len() == 1);
            let keys: Vec<Key> = on_one
                .filter_map(|record| Some((*record.nodes.keys().next()?, record.name.clone())))
                .collect();
            for key in &keys {
                users_of.entry(key.clone()).or_default().push(mounted.len());
            }
            mounted.push((user, keys));
        }
        for volume in state.cluster_volumes() {
            users_of.entry((volume.pinned_node(), volume.name.clone())).or_default();
        }
        let mut groups = Vec::new();
        while let Some(((node, first), mut open)) = users_of.pop_first() {
            let mut names = vec![first];
            let mut members = BTreeSet::new();
            while let Some(index) = open.pop() {
                let Some((_, keys)) = mounted.get(index).filter(|_| members.insert(index)) else { continue };
                for key in keys.iter().filter(|(other, _)| *other == node) {
                    if let Some(more) = users_of.remove(key) {
                        names.push(key.1.clone());
                        open.extend(more);
                    }
                }
            }
            names.sort_unstable();
            let users = members.into_iter().filter_map(|index| Some(mounted.get(index)?.0.clone())).collect();
            groups.push(Group { node, names, users });
        }
        Self { groups }
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &Group<'a>> {
        self.groups.iter()
    }

    /// The group of a volume on a node.
    #[must_use]
    pub fn find(&self, node: &NodeId, name: &str) -> Option<&Group<'a>> {
        self.iter().find(|group| group.node == *node && group.names.iter().any(|known| known == name))
    }
}
